"""Names on a network of one host are answered there, and no other host ever hears of them."""

from __future__ import annotations

from tests.unit.router.dns.registry.test_registry import NOW, US, Bench, entry, listed, tested
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.dns.registry.entries import Entry
from weave_cli.router.dns.registry.gossip import decode_message
from weave_cli.router.dns.registry.registry import REPEAT_AFTER_S

__all__ = ["tested"]  # a fixture

SUBNET = parse_cidr("172.20.0.0/16")
HERE = SUBNET.address + 2


def _sent(tested: Bench) -> list[Entry]:
    """All that others hear: announcements, their repetition, and the periodic gossip."""
    tested.registry.on_wake(NOW + REPEAT_AFTER_S)
    state = tested.registry.complete_state(NOW)
    gossip = [] if state is None else list(decode_message(state.encode(NOW))[1])
    return [*gossip, *(entry for entries in tested.take() for entry in entries)]


def test_a_local_name_is_answered_but_never_sent(tested: Bench) -> None:
    generation = tested.registry.generation
    tested.registry.add("web.weave.local.", "c1", HERE, NOW, local_subnet=SUBNET)
    assert tested.registry.generation > generation
    assert _sent(tested) == []
    assert tested.registry.lookup("WEB.weave.local.") == [HERE]
    assert tested.registry.reverse(HERE) == "web.weave.local."
    assert [one.local_subnet for one in tested.registry.entries()] == [SUBNET]
    tested.registry.add("Web.weave.local.", "c1", HERE, NOW, local_subnet=SUBNET)
    assert len(tested.registry.entries()) == 1, "of two spellings the first one stays"
    generation = tested.registry.generation
    tested.registry.remove(container="c1", address=HERE, now=NOW)
    assert tested.registry.generation > generation
    assert (tested.registry.lookup("web.weave.local."), tested.registry.entries()) == ([], [])
    assert _sent(tested) == []


def test_a_container_on_both_kinds_of_networks_is_known_elsewhere_by_one_address(tested: Bench) -> None:
    tested.registry.add("web.weave.local.", "c1", HERE, NOW, local_subnet=SUBNET)
    tested.registry.add("web.weave.local.", "c1", 1, NOW)
    assert {one.address for one in _sent(tested)} == {1}
    assert sorted(tested.registry.lookup("web.weave.local.")) == [1, HERE]


def test_names_from_commands_stay_here_with_the_address(tested: Bench) -> None:
    """`weave dns-add` does not know on which network an address is, and may come before the plugin."""
    tested.registry.add("early.weave.local.", "c1", HERE, NOW)
    tested.take()
    tested.registry.add("web.weave.local.", "c1", HERE, NOW, local_subnet=SUBNET)
    tested.registry.add("late.weave.local.", "c1", HERE, NOW)
    assert {(one.hostname, one.is_alive) for one in _sent(tested)} == {("early.weave.local.", False)}
    for name in ("early", "web", "late"):
        assert tested.registry.lookup(f"{name}.weave.local.") == [HERE]
    tested.registry.remove(hostname="early.weave.local", now=NOW)
    assert tested.registry.lookup("early.weave.local.") == []


def test_what_others_still_believe_of_a_local_name_is_corrected(tested: Bench) -> None:
    tested.registry.add("web.weave.local.", "c1", HERE, NOW, local_subnet=SUBNET)
    relayed = tested.gossip(entry(address=HERE))
    assert relayed is not None and not relayed[0].is_alive
    assert relayed[0].origin == US
    assert tested.registry.lookup("web.weave.local.") == [HERE]
    assert listed(tested.registry.complete_state(NOW)) == relayed
