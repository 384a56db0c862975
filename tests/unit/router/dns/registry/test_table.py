"""Names on a host-local network are served on that host and never gossiped."""

from __future__ import annotations

from tests.fakes.names import lookup
from tests.unit.router.dns.registry_harness import NOW, US, RegistryHarness, entries_of, entry
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.gossip import decode_message
from weave_cli.router.dns.registry.registry import REPEAT_AFTER_S

SUBNET = parse_cidr("172.20.0.0/16")
LOCAL_ADDRESS = SUBNET.address + 2


def _sent(harness: RegistryHarness) -> list[NameEntry]:
    """Everything that peers receive: announcements, their repetition, and periodic gossip."""
    harness.registry.on_wake(NOW + REPEAT_AFTER_S)
    state = harness.registry.complete_state(NOW)
    gossip = [] if state is None else list(decode_message(state.encode(NOW))[1])
    return [*gossip, *(entry for entries in harness.take() for entry in entries)]


def test_local_name_is_answered_but_never_sent(harness: RegistryHarness) -> None:
    generation = harness.registry.generation
    harness.registry.add("web.weave.local.", "c1", LOCAL_ADDRESS, NOW, local_subnet=SUBNET)
    assert harness.registry.generation > generation
    assert _sent(harness) == []
    assert lookup(harness.registry, "WEB.weave.local.") == [LOCAL_ADDRESS]
    assert harness.registry.reverse(LOCAL_ADDRESS) == "web.weave.local."
    assert [record.local_subnet for record in harness.registry.entries()] == [SUBNET]
    harness.registry.add("Web.weave.local.", "c1", LOCAL_ADDRESS, NOW, local_subnet=SUBNET)
    assert len(harness.registry.entries()) == 1, "of two spellings the first one stays"
    generation = harness.registry.generation
    harness.registry.remove(container="c1", address=LOCAL_ADDRESS, now=NOW)
    assert harness.registry.generation > generation
    assert (lookup(harness.registry, "web.weave.local."), harness.registry.entries()) == ([], [])
    assert _sent(harness) == []


def test_only_the_shared_address_of_a_container_on_both_kinds_of_network_is_sent(
    harness: RegistryHarness,
) -> None:
    harness.registry.add("web.weave.local.", "c1", LOCAL_ADDRESS, NOW, local_subnet=SUBNET)
    harness.registry.add("web.weave.local.", "c1", 1, NOW)
    assert {record.address for record in _sent(harness)} == {1}
    assert sorted(lookup(harness.registry, "web.weave.local.")) == [1, LOCAL_ADDRESS]


def test_names_from_commands_become_local_with_their_address(harness: RegistryHarness) -> None:
    """`weave dns-add` does not know an address's network, and may run before the plugin registers it."""
    harness.registry.add("early.weave.local.", "c1", LOCAL_ADDRESS, NOW)
    harness.take()
    harness.registry.add("web.weave.local.", "c1", LOCAL_ADDRESS, NOW, local_subnet=SUBNET)
    harness.registry.add("late.weave.local.", "c1", LOCAL_ADDRESS, NOW)
    assert {(record.hostname, record.is_alive) for record in _sent(harness)} == {
        ("early.weave.local.", False)
    }
    for name in ("early", "web", "late"):
        assert lookup(harness.registry, f"{name}.weave.local.") == [LOCAL_ADDRESS]
    harness.registry.remove(hostname="early.weave.local", now=NOW)
    assert lookup(harness.registry, "early.weave.local.") == []


def test_stale_remote_state_of_a_local_name_is_corrected(harness: RegistryHarness) -> None:
    harness.registry.add("web.weave.local.", "c1", LOCAL_ADDRESS, NOW, local_subnet=SUBNET)
    relayed = harness.gossip(entry(address=LOCAL_ADDRESS))
    assert relayed is not None and not relayed[0].is_alive
    assert relayed[0].origin == US
    assert lookup(harness.registry, "web.weave.local.") == [LOCAL_ADDRESS]
    assert entries_of(harness.registry.complete_state(NOW)) == relayed
