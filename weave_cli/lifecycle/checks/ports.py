"""Lists the router's ports, and checks that they are free."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_port import join_host_port, parse_host_port
from weave_cli.diagnosis.exposures import DNSMASQ_BINDING, DNSMASQ_FILE
from weave_cli.host.system.listeners import INVISIBLE_OWNER, find_listener, list_listeners
from weave_cli.net.addresses import Cidr
from weave_cli.net.overlays import choose_ports, list_kernel_ports

Protocol = Literal["tcp", "udp"]
_PROTOCOLS: Final[tuple[Protocol, ...]] = ("tcp", "udp")
#: The processes that hold published ports, with and without Docker's userland proxy.
PORT_PUBLISHERS: Final = ("docker-proxy ", "dockerd ")
_OTHER_PORT: Final = "choose another port with WEAVE_PORT, the same on all hosts"


class NeededPort(NamedTuple):
    """A port that the router listens on; address: None for all addresses.

    remedy: what the user can do if the port is in use. is_optional: the router works without it.
    has_spare: the router uses another port if a container publishes this one on all addresses.
    """

    protocol: Protocol
    port: int
    address: str | None
    purpose: str
    remedy: str
    is_optional: bool = False
    has_spare: bool = False


def list_needed_ports(
    port: int,
    http_address: str,
    dns_address: str | None,
    clear_sources: Sequence[Cidr] | None = None,
    *,
    mesh_address: str | None = None,
    is_dns_on_bridge: bool = False,
) -> Iterator[NeededPort]:
    """Yield all ports of the router. mesh_address: the address for peer connections; None for all.

    dns_address: where weaveDNS listens, with `:PORT` if that is not 53; None if it is disabled.
    clear_sources: networks of hosts that send unencrypted frames; None for all hosts.
    """
    wireguard = choose_ports(port, clear_sources).wireguard
    http_host, http_port = parse_host_port(http_address)
    yield NeededPort("tcp", port, mesh_address, "the mesh", _OTHER_PORT)
    yield NeededPort("udp", port, mesh_address, "the sleeve overlay", _OTHER_PORT)
    for kernel_port in list_kernel_ports(port, clear_sources):
        purpose = "WireGuard" if kernel_port == wireguard else "VXLAN"
        yield NeededPort("udp", kernel_port, None, purpose, _OTHER_PORT, is_optional=kernel_port == wireguard)
    remedy = "choose another address with WEAVE_HTTP_ADDR"
    yield NeededPort("tcp", http_port, http_host, "the HTTP API", remedy)
    if dns_address is not None:
        dns_host, dns_port = parse_host_port(dns_address, default_port=53)
        for protocol in _PROTOCOLS:
            remedy = "launch with --no-dns"
            yield NeededPort(protocol, dns_port, dns_host, "weaveDNS", remedy, has_spare=is_dns_on_bridge)


def uses_spare(needed: NeededPort, owner: str) -> bool:
    """Whether the router avoids this owner of the port. Any other may be serving containers on purpose."""
    return (
        needed.has_spare
        and owner.startswith(PORT_PUBLISHERS)
        and any(ip.is_unspecified and port == needed.port for ip, port in list_listeners(needed.protocol))
    )


def advise_on_dnsmasq(needed: NeededPort, owner: str) -> str | None:
    """Say how to keep dnsmasq off weaveDNS's address. Stopping it could leave the host without names."""
    if needed.purpose != "weaveDNS" or not owner.startswith("dnsmasq"):
        return None
    return (
        f"add the lines {' and '.join(DNSMASQ_BINDING)} to {DNSMASQ_FILE}, with a listen-address for each"
        " LAN address that dnsmasq serves, and restart dnsmasq"
    )


def check_port(needed: NeededPort) -> None:
    """Raise HostError if another program uses the port."""
    protocol = needed.protocol
    port = needed.port
    address = needed.address
    owner = find_listener(protocol, port, address)
    # A UDP socket without a process belongs to the VXLAN device that a stopped router leaves behind.
    if owner and not (protocol == "udp" and owner == INVISIBLE_OWNER) and not uses_spare(needed, owner):
        endpoint = (
            f"port {port}/{protocol}" if address is None else f"{join_host_port(address, port)}/{protocol}"
        )
        hint = f"Stop that program, or {needed.remedy}."
        if needed.purpose == "weaveDNS" and owner.startswith(PORT_PUBLISHERS):
            hint = (
                f"A container publishes port {port}; 'weave doctor' names it. Publish the port on one other"
                f" address of this host (-p ADDRESS:{port}:53/{protocol}), or {needed.remedy}."
            )
        elif advice := advise_on_dnsmasq(needed, owner):
            hint = f"To free the port, {advice}, or {needed.remedy}."
        raise HostError(
            f"cannot use {endpoint} for {needed.purpose}: in use by {owner}",
            hint=hint,
            code=Code.PORT_IN_USE,
        )
