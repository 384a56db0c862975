"""Finds the addresses and routes that other programs, such as DHCP clients, have put on weave's devices.

Bridges are left out: operators configure them on purpose, and these programs ignore them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Fix, decide
from weave_cli.base.plurals import abbreviate
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, note, warning
from weave_cli.host.netlink.links import Link, dump_addresses, list_links
from weave_cli.host.netlink.route_conflicts import list_overlaps
from weave_cli.host.netlink.routes import MAIN_TABLE
from weave_cli.host.system.dhcp_clients import CONSEQUENCE, DhcpClient, list_dhcp_clients
from weave_cli.net.addresses import Cidr, Cidr6, parse_any_cidr
from weave_cli.net.networks import find_network

_LINK_LOCAL: Final = (parse_any_cidr("169.254.0.0/16"), Cidr6(0xFE80 << 112, 64))
_MAX_SHOWN: Final = 3


class _Entry(NamedTuple):
    kind: str
    cidr: Cidr
    device: str

    def __str__(self) -> str:
        return f"{self.kind} {self.cidr} on {self.device}"

    @property
    def is_harmless(self) -> bool:
        return self.cidr.subnet in _LINK_LOCAL


def check_foreign_addresses(context: CheckContext) -> Iterator[Finding]:
    links = list_links()
    ports = _list_ports(links)
    entries = list(_list_entries(context, links, ports))
    entries.sort(key=lambda entry: (entry.is_harmless, entry.cidr.prefix_len))
    # Our containers also have one of Docker's veth pairs. But a veth outside a bridge may be the uplink.
    has_own_veth = any(link.name.startswith("veth") and not link.master for link in links)
    clients = list(list_dhcp_clients("vethw" if has_own_veth else "veth"))
    problems = [f"{client.service} is not configured to ignore weave's devices" for client in clients]
    if entries:
        problems.append(f"another program has added {abbreviate(entries, _MAX_SHOWN)}")
    if problems:
        fix = _format_fix(clients, _list_removals(entries, ports))
        report = note if all(entry.is_harmless for entry in entries) else warning
        yield report("devices.foreign", "; ".join(problems), why=CONSEQUENCE, fix=fix)


def _format_fix(clients: Sequence[DhcpClient], removals: Iterable[str]) -> Fix:
    edits = [client.edit for client in clients]
    if any(client.needs_reboot for client in clients):
        cost = "This edits its configuration, and needs a reboot: a restart disconnects containers"
        return decide(cost, " && ".join(edits))
    if not clients:
        cost = "First make your network manager ignore weave* and vethw*. This deletes what it has added"
        return decide(cost, " && ".join(removals))
    restarts = [f"systemctl restart {client.service}" for client in clients]
    cost = "This edits its configuration and restarts it, which can interrupt this host's network"
    return decide(cost, " && ".join((*edits, *restarts, *removals)))


def _list_ports(links: Sequence[Link]) -> set[str]:
    """Return the ports that weave has added to its bridges. They need no address and no route."""
    bridges = {link.index for link in links if find_network(link.name)}
    return {
        link.name for link in links if link.master in bridges and link.name.startswith(("weave", "vethw"))
    }


def _list_entries(context: CheckContext, links: Sequence[Link], ports: set[str]) -> Iterator[_Entry]:
    exposures = context.report.get("Exposures", ()) if context.report else ()
    exposed = {row["Device"]: row["Addresses"] for row in exposures if row["Network"] and row["Addresses"]}
    addresses = dump_addresses(with_ipv6=True)
    for link in links:
        if link.name in ports or link.name in exposed:
            own = set(map(parse_any_cidr, exposed.get(link.name, ())))
            foreign = (cidr for cidr in addresses.get(link.index, ()) if cidr not in own)
            yield from (_Entry("address", cidr, link.name) for cidr in foreign)
    for route in (*list_overlaps(Cidr(0, 0), BRIDGE), *list_overlaps(Cidr6(0, 0), BRIDGE)):
        # On an exposed network, the operator may route a subnet through a container.
        is_foreign = route.device in ports or (route.device in exposed and not route.destination.prefix_len)
        if is_foreign and route.table == MAIN_TABLE and route.destination not in _LINK_LOCAL:
            yield _Entry("route", route.destination, route.device)


def _list_removals(entries: Sequence[_Entry], ports: set[str]) -> Iterator[str]:
    """Unlike `del`, `flush` also succeeds if the program has cleaned up when it stopped."""
    flush = "ip address flush dev $dev; ip route flush dev $dev; ip -6 route flush dev $dev"
    if affected := sorted(ports & {entry.device for entry in entries}):
        yield f"for dev in {' '.join(map(quote_argument, affected))}; do {flush}; done"
    for kind, cidr, device in entries:
        if device not in ports:
            target = type(cidr)(cidr.address, cidr.BITS) if kind == "address" else cidr
            yield f"ip -{6 if isinstance(cidr, Cidr6) else 4} {kind} flush dev {device} to {target}"
