"""The cases of TCP that a well-behaved kernel does not show in the lab."""

import pytest

from weave_cli.router.networks.internal_dns_tcp import ACK, FIN, RST, SYN, Segment, TcpConnection

_LAST = (1 << 32) - 1


@pytest.fixture
def connection():
    """Both sides' data starts at sequence number 0, after wrapping around."""
    return TcpConnection(Segment(_LAST, 0, SYN), _LAST)


def test_queries_may_be_split_joined_and_repeated(connection):
    assert connection.receive(Segment(0, 0, ACK, data=b"\0")) == []
    rest = Segment(1, 0, ACK, data=b"\1a\0\2bc")
    assert connection.receive(rest) == [b"a", b"bc"]
    assert connection.receive(rest) == []
    assert connection.take_segments() == [Segment(0, 7, ACK)]


def test_half_closed_client_gets_its_response_within_its_window(connection):
    connection.receive(Segment(0, 0, ACK | FIN, window=3, data=b"\0\1a"))
    assert connection.take_segments() == [Segment(0, 4, ACK)]
    connection.respond(b"xyz")
    assert connection.take_segments() == [Segment(0, 4, ACK, data=b"\0\3x")]
    connection.receive(Segment(4, 3, ACK, window=3))
    assert connection.take_segments() == [Segment(3, 4, ACK, data=b"yz"), Segment(5, 4, FIN | ACK)]


def test_client_that_does_not_read_is_disconnected(connection):
    for _ in connection.receive(Segment(0, 0, ACK, window=0, data=b"\0\1a" * 3)):
        connection.respond(bytes(60000))
    assert [segment.flags for segment in connection.take_segments()] == [RST]
    assert connection.is_closed


def test_only_a_reset_with_the_expected_sequence_number_closes_the_connection(connection):
    connection.receive(Segment(1, 0, RST))
    assert not connection.is_closed and connection.take_segments() == []
    connection.receive(Segment(0, 0, ACK, data=b"\0\1a"))
    connection.receive(Segment(3, 0, RST))
    assert connection.is_closed and connection.take_segments() == []


def test_a_connection_stays_open_until_the_client_has_finished(connection):
    connection.receive(Segment(0, 0, ACK, data=b"\0\1a"))
    connection.respond(None)
    assert connection.take_segments() == [Segment(0, 3, ACK)]
    connection.receive(Segment(3, 0, ACK | FIN))
    assert connection.take_segments() == [Segment(0, 4, FIN | ACK)]
    assert connection.is_closed
