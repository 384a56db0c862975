"""Checks that run before any change: root, Linux, peers, ports and address ranges. Does not use Docker."""

from __future__ import annotations

import os
import platform
import re
import socket
from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.host_files import on_host
from weave_cli.base.host_port import host_of, join_host_port, parse_host_port
from weave_cli.base.names import DEFAULT_RANGE, TUN_CONTROL, find_network_id
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import MIN_KERNEL_VERSION, Settings, is_older
from weave_cli.deploy.launch_options import LaunchOptions
from weave_cli.host.devices.tap import is_tun_present
from weave_cli.host.netlink.ip_sockets import has_ipv6, make_socket_address, resolve_host
from weave_cli.host.netlink.routes import list_routes, read_underlay_mtu
from weave_cli.host.system.listeners import INVISIBLE_OWNER, find_listener
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.net.addresses import (
    Cidr,
    is_ipv6,
    is_loopback,
    parse_cidr,
    parse_trusted_subnets,
    split_target,
)
from weave_cli.net.ipv6 import MIN_IPV6_MTU, check_ipv6_mtu
from weave_cli.net.overlays import VXLAN_OVERHEAD, WIREGUARD_OVERHEAD, choose_ports, list_kernel_ports

Protocol = Literal["tcp", "udp"]

_DNS_ON_BOTH: Final = "--dns-listen-address '[::]:53'"
_PROTOCOLS: Final[tuple[Protocol, ...]] = ("tcp", "udp")
#: The processes that hold published ports, with and without Docker's userland proxy.
PORT_PUBLISHERS: Final = ("docker-proxy ", "dockerd ")
_OTHER_PORT: Final = "choose another port with WEAVE_PORT, the same on all hosts"


class NeededPort(NamedTuple):
    """A port that the router listens on; address: None for all addresses.

    remedy: what the user can do if the port is in use. is_optional: the router works without it.
    """

    protocol: Protocol
    port: int
    address: str | None
    purpose: str
    remedy: str
    is_optional: bool = False


def check_machine(reporter: Reporter) -> None:
    """Raise HostError unless running as root on Linux; warn about an old kernel."""
    if platform.system() != "Linux":
        raise HostError(
            f"weave cannot run on {platform.system()}",
            hint="Run it on the Linux host that Docker runs on.",
            code=Code.NOT_LINUX,
        )
    if os.geteuid() != 0:
        raise HostError("weave must be run as root", hint="Try again with sudo.", code=Code.NOT_ROOT)
    release = platform.release()
    if is_older(release, MIN_KERNEL_VERSION):
        reporter.notice(
            f"WARNING: kernel {release} is older than {MIN_KERNEL_VERSION}; weave may not work.",
            NoticeCode.KERNEL_OLD,
        )


def check_tun() -> None:
    """Raise HostError without /dev/net/tun; Docker's own error would be hard to understand."""
    if not is_tun_present(str(on_host(TUN_CONTROL))):
        raise HostError(
            f"this host has no {TUN_CONTROL}, which the router needs for the sleeve overlay",
            hint="Load the kernel module with `modprobe tun`, then launch again.",
            code=Code.KERNEL_FEATURE,
        )


def check_ipv6(settings: Settings, *, has_password: bool) -> None:
    """Raise HostError or UsageError if containers cannot have IPv6 addresses."""
    if not has_ipv6():
        raise HostError(
            "cannot give containers IPv6 addresses: the kernel of this host has no IPv6",
            hint="Boot it without ipv6.disable=1, or launch without --ipv6.",
            code=Code.KERNEL_FEATURE,
        )
    hint = (
        f"Launch without --ipv6, or with WEAVE_MTU={MIN_IPV6_MTU} on all hosts. Packets that are too large"
        " for the path between hosts then use sleeve, which is slower."
    )
    if settings.mtu_bytes is not None:
        check_ipv6_mtu(settings.mtu_bytes, "WEAVE_MTU", hint)
        return
    underlay = read_underlay_mtu()
    overhead = VXLAN_OVERHEAD + WIREGUARD_OVERHEAD * (has_password and settings.wants_fastdp)
    subject = f"this host's MTU of {underlay} minus {overhead} bytes of headers"
    check_ipv6_mtu(underlay - overhead, subject, hint)


def check_host(address: str | None) -> None:
    """Raise UsageError if --host names another host, such as a peer."""
    if address is not None and not is_own_address(address):
        raise UsageError(
            f"--host {address} is not an address of this host",
            hint="Give peers as arguments: 'weave launch PEER'.",
            code=Code.BAD_ADDRESS,
        )


def check_dns_clients(options: LaunchOptions, reporter: Reporter) -> None:
    """Report what weaveDNS exposes to other machines. Raises UsageError for IPv6 clients."""
    address = options.get("--dns-listen-address")
    allowed = options.get("--dns-allow-recursion")
    host = host_of(address or "")
    for subnet in parse_trusted_subnets(allowed or ""):
        if host != "::" and is_ipv6(str(subnet)) != is_ipv6(host):
            family, other = ("IPv6", "IPv4") if is_ipv6(host) else ("IPv4", "IPv6")
            raise UsageError(
                f"--dns-allow-recursion {allowed} has an {other} subnet,"
                f" but weaveDNS listens on {family} only",
                hint=f"Give {family} subnets, or listen on both families with {_DNS_ON_BOTH}.",
                code=Code.BAD_ADDRESS,
            )
    if is_ipv6(host) and host != "::" and not options.has("--no-dns"):
        reporter.notice(
            f"WARNING: only containers with an IPv6 route to {host} can use weaveDNS."
            f" To serve all containers, use {_DNS_ON_BOTH}."
        )
    if options.has("--no-dns") or address is None or is_loopback(host):
        if allowed:
            reporter.notice(
                "WARNING: --dns-allow-recursion has no effect without an external --dns-listen-address.",
                NoticeCode.IGNORED,
            )
    elif any(subnet.prefix_len == 0 for subnet in parse_trusted_subnets(allowed or "")):
        reporter.notice(
            f"WARNING: weaveDNS is an open resolver for all machines that reach {address}, and can be used to"
            " flood others. Limit --dns-allow-recursion to your own subnets."
        )
    else:
        reporter.notice(
            f"All machines that reach {address} can look up containers in weaveDNS. It resolves other names"
            f" only for this host, its containers and {allowed or 'subnets in --dns-allow-recursion'}."
        )


def list_needed_ports(
    port: int,
    http_address: str,
    dns_address: str | None,
    clear_sources: Sequence[Cidr] | None = None,
    *,
    mesh_address: str | None = None,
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
            yield NeededPort(protocol, dns_port, dns_host, "weaveDNS", "launch with --no-dns")


def check_port(needed: NeededPort) -> None:
    """Raise HostError if another program uses the port."""
    protocol = needed.protocol
    port = needed.port
    address = needed.address
    owner = find_listener(protocol, port, address)
    # A UDP socket without a process belongs to the VXLAN device that a stopped router leaves behind.
    if owner is not None and not (protocol == "udp" and owner == INVISIBLE_OWNER):
        endpoint = (
            f"port {port}/{protocol}" if address is None else f"{join_host_port(address, port)}/{protocol}"
        )
        hint = f"Stop that program, or {needed.remedy}."
        if needed.purpose == "weaveDNS" and owner.startswith(PORT_PUBLISHERS):
            hint = (
                f"A container publishes port {port}; 'weave doctor' names it. Publish the port on one other"
                f" address of this host (-p ADDRESS:{port}:53/{protocol}), or {needed.remedy}."
            )
        raise HostError(
            f"cannot use {endpoint} for {needed.purpose}: in use by {owner}",
            hint=hint,
            code=Code.PORT_IN_USE,
        )


def check_range(address_range: str | None, reporter: Reporter) -> None:
    """Compare the allocation range with the host's routes.

    An overlap is an error for the default range, and a warning for one that the user chose.
    """
    if address_range == "":
        return
    cidr = parse_cidr(DEFAULT_RANGE if address_range is None else address_range)
    overlap = find_overlap(cidr)
    if overlap is None:
        return
    route, device = overlap
    if address_range is None:
        network = find_network_id(device)
        removal = f" Or remove that Docker network: docker network rm {network}" if network else ""
        raise HostError(
            f"the default address range {cidr} overlaps with the route {route} of this host ({device})",
            hint=f"Choose another range with --ipalloc-range, the same one on all hosts.{removal}",
            code=Code.RANGE_OVERLAP,
        )
    reporter.notice(
        f"WARNING: the address range {cidr} overlaps with the route {route} of this host ({device}).\n"
        "Containers may be unable to reach the machines behind that route.",
        NoticeCode.RANGE_OVERLAP,
    )


def warn_about_overlap(cidr: Cidr, reporter: Reporter) -> None:
    """Warn if this host routes the address or network elsewhere."""
    cidr = cidr if cidr.is_network else Cidr(cidr.address, 32)
    overlap = find_overlap(cidr)
    if overlap is not None:
        route, device = overlap
        reporter.notice(
            f"WARNING: {cidr} overlaps with the route {route} of this host ({device}).",
            NoticeCode.RANGE_OVERLAP,
        )


def check_subnet(address_range: str | None, subnet: str | None) -> None:
    """Raise UsageError if the default subnet is outside the allocation range."""
    if subnet is None:
        return
    _require_range(address_range, f"--ipalloc-default-subnet {subnet}")
    allocation_range = parse_cidr(DEFAULT_RANGE if address_range is None else address_range)
    if not allocation_range.network.overlaps(parse_cidr(subnet).network):
        raise UsageError(
            f"the default subnet {subnet} does not overlap with the allocation range {allocation_range}",
            hint="Give both --ipalloc-range and --ipalloc-default-subnet, the second inside the first.",
            code=Code.BAD_ADDRESS,
        )


def check_ipalloc_init(address_range: str | None, init: str | None) -> None:
    """Raise UsageError for --ipalloc-init without an allocation range."""
    if init is not None:
        _require_range(address_range, f"--ipalloc-init {init}")


def _require_range(address_range: str | None, option: str) -> None:
    if address_range == "":
        raise UsageError(f"{option} needs an allocation range", hint="Leave it out, or give --ipalloc-range.")


def find_overlap(cidr: Cidr) -> tuple[Cidr, str] | None:
    """Return the first overlapping route and its device, ignoring the default route and weave's bridge."""
    for route, device in list_routes():
        if route.network.overlaps(cidr.network):
            return route, device
    return None


def check_peers(peers: Sequence[str], settings: Settings) -> None:
    """Raise UsageError only for peers that the router would refuse as well."""
    names = []
    for host, _ in map(split_target, peers):
        try:
            if re.fullmatch(r"\d+(\.\d+)+", host):
                socket.inet_aton(host)
            elif is_ipv6(host):
                make_socket_address(host, 0)
            else:
                names.append(host)
        except OSError:
            reason = ": this host has no such interface" if is_ipv6(host) else ""
            raise _invalid_peer(f"invalid peer address: {host}{reason}") from None
    # WEAVE_DOCKER_ARGS can give the router names that this host does not know.
    if not settings.router_arguments:
        _check_names(names)


def _check_names(names: Sequence[str]) -> None:
    for name in names:
        try:
            resolve_host(name)
        except UnicodeError:
            raise _invalid_peer(f"invalid peer name: {name}") from None
        except OSError as error:
            if error.errno == socket.EAI_NONAME:
                raise _invalid_peer(f"lookup {name}: no such host") from None
            return  # at boot, the name server may be up by the time the router resolves the name


def _invalid_peer(message: str) -> UsageError:
    # Scripts see the same code whether we or the router refuse the peer.
    return UsageError(
        message,
        hint="Give the IP address of another host, or a name that resolves.",
        code=Code.START_FAILED,
    )
