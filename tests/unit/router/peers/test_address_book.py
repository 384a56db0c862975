"""Which former neighbours are dialled, and for how long."""

from __future__ import annotations

from weave_cli.base.peer_names import PeerName
from weave_cli.router.peers.address_book import AddressBook, Neighbour


def test_absent_neighbours_are_limited_and_expire() -> None:
    book = AddressBook()
    for number in range(1, 41):
        book.remember(PeerName(number), Neighbour(f"10.0.0.{number}:6783", number, 5, is_local=number == 40))
    book.expire({}, 100)
    book = AddressBook.decode(book.encode())
    assert [*book.list_candidates()] == ["10.0.0.40:6783"]
    book.has_lost_target = True
    assert len(book.list_candidates()) == 16
    book.expire({}, book.next_expiry())
    assert not book.list_candidates()
    assert book.next_expiry() is None


def test_a_damaged_book_is_empty() -> None:
    assert AddressBook.decode('{"neighbours": 1}') == AddressBook.decode("{") == AddressBook()
