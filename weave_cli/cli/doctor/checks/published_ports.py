"""Finds published ports whose server listens only on a weave address, as one that binds its hostname does."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address

from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.lookup import list_container_rows
from weave_cli.host.netlink.netns import call_in_namespace, read_guest_addresses
from weave_cli.host.system.listeners import list_listeners

_Ip = IPv4Address | IPv6Address


def check_published_ports(client: Docker, containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    """This is a note because the clients may all be on the weave network."""
    ports = {row["Id"]: row.get("Ports") or () for row in list_container_rows(client)}
    for container in containers:
        published = {
            (port["Type"], port["PrivatePort"])
            for port in ports.get(container.id, ())
            if port.get("PublicPort")
        }
        if not published:
            continue
        with suppress(ProcessLookupError):
            ours = {ip_address(str(cidr).partition("/")[0]) for cidr in read_guest_addresses(container.pid)}
            listeners = call_in_namespace(container.pid, _read_listeners) if ours else {}
            for protocol, number in sorted(published):
                if address := find_only_weave_address(listeners.get((protocol, number), ()), ours):
                    yield note(
                        "containers.published",
                        f"container {container.name} publishes port {number}/{protocol},"
                        f" but listens only on its weave address {address}",
                        why="published ports lead to another interface, so Docker's connections are refused",
                        fix=advise("make the server listen on 0.0.0.0; for Next.js, set HOSTNAME=0.0.0.0"),
                    )


def find_only_weave_address(bound: Collection[_Ip], ours: Collection[_Ip]) -> _Ip | None:
    """Return a weave address among a port's listeners, unless another one may serve the published port."""
    external = [address for address in bound if not address.is_loopback and not address.is_link_local]
    return external[0] if external and all(address in ours for address in external) else None


def _read_listeners() -> dict[tuple[str, int], list[_Ip]]:
    listeners: dict[tuple[str, int], list[_Ip]] = {}
    for protocol in ("tcp", "udp"):
        for address, port in list_listeners(protocol):
            listeners.setdefault((protocol, port), []).append(address)
    return listeners
