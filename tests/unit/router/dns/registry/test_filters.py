"""For a name with several addresses, a container gets those that it can reach."""

from __future__ import annotations

import pytest

from weave_cli.base.constants import EXTERN_OWNER
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, format_address, parse_address, parse_cidr
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.filters import without_unreachable

AUTOMATIC, SHOP, LOCAL, DOCKER = map(
    parse_cidr, ("10.32.0.0/12", "10.40.1.0/24", "10.40.2.0/24", "172.17.0.0/16")
)


def _entry(address: str, *, owner: str = "c1", local: Cidr | None = None) -> NameEntry:
    return NameEntry(
        container_id=owner,
        origin=PeerName(1),
        address=parse_address(address),
        hostname="db.weave.local.",
        local_subnet=local,
    )


ENTRIES = [
    _entry("10.32.0.5"),
    _entry("10.40.1.5"),  # on the isolated network, whose subnet is part of the automatic one's
    _entry("10.40.2.5", local=LOCAL),
    _entry("192.0.2.7", owner=EXTERN_OWNER),
]


@pytest.mark.parametrize(
    ("subnets", "reached"),
    [
        ((AUTOMATIC, DOCKER), ["10.32.0.5", "192.0.2.7"]),
        ((SHOP, DOCKER), ["10.40.1.5", "192.0.2.7"]),
        ((LOCAL, DOCKER), ["10.40.2.5", "192.0.2.7"]),
        ((LOCAL, SHOP), ["10.40.1.5", "10.40.2.5", "192.0.2.7"]),
        ((DOCKER,), ["10.32.0.5", "10.40.1.5", "10.40.2.5", "192.0.2.7"]),
        ((), ["10.32.0.5", "10.40.1.5", "10.40.2.5", "192.0.2.7"]),
    ],
)
def test_addresses_on_networks_of_the_client_are_preferred(
    subnets: tuple[Cidr, ...], reached: list[str]
) -> None:
    reachable = without_unreachable(ENTRIES, subnets, local={LOCAL}, isolated=[SHOP])
    assert [format_address(entry.address) for entry in reachable] == reached


def test_local_network_does_not_hide_remote_addresses_in_its_subnet() -> None:
    """A container of another host may have such an address on the automatic network."""
    remote, here = _entry("10.40.2.9"), _entry("10.40.2.5", local=LOCAL)
    assert without_unreachable([remote, here], (LOCAL,), local={LOCAL}, isolated=[]) == [here]
    assert without_unreachable([remote, here], (AUTOMATIC,), local={LOCAL}, isolated=[]) == [remote]
