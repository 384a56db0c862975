"""Checks the router's options and peers."""

from __future__ import annotations

import re
import socket
from collections.abc import Sequence
from typing import Final

from weave_cli.attach.route_overlap import find_overlap
from weave_cli.base.constants import DEFAULT_RANGE, DNS_PORT
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.host_port import host_of, parse_host_port
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.host.netlink.ip_sockets import has_ipv6, make_socket_address
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.host.system.peer_lookup import resolve_peer
from weave_cli.net.addresses import is_ipv6, is_loopback, parse_cidr, parse_trusted_subnets, split_target
from weave_cli.net.ipv6 import MIN_IPV6_MTU, check_ipv6_mtu
from weave_cli.net.search_domains import is_searchable

_DNS_ON_BOTH: Final = "--dns-listen-address '[::]:53'"


def check_ipv6(settings: Settings) -> None:
    """Raise HostError or UsageError if containers cannot have IPv6 addresses."""
    if not has_ipv6():
        raise HostError(
            "cannot give containers IPv6 addresses: the kernel of this host has no IPv6",
            hint="Boot it without ipv6.disable=1, or launch without --ipv6.",
            code=Code.KERNEL_FEATURE,
        )
    if settings.mtu_bytes is not None:
        hint = f"Launch without --ipv6, or with WEAVE_MTU={MIN_IPV6_MTU} on all hosts."
        check_ipv6_mtu(settings.mtu_bytes, "WEAVE_MTU", hint)


def check_host(address: str | None, stored: str | None, reporter: Reporter) -> None:
    """Raise UsageError if --host names another host, such as a peer.

    stored: the address of the last launch, which this host had then.
    """
    if address is None or is_own_address(address):
        return
    # With a link-local address, the router would not become ready.
    if address != stored or "%" in address:
        raise UsageError(
            f"--host {address} is not an address of this host",
            hint="Start the interface that has it. Give peers as arguments: 'weave launch PEER'.",
            code=Code.BAD_ADDRESS,
        )
    reporter.notice(
        f"WARNING: this host does not have the address of --host {address}."
        " The router connects to other hosts when it appears.",
        NoticeCode.NOT_CONNECTED,
    )


def check_dns_clients(options: LaunchOptions, reporter: Reporter) -> None:
    """Report which clients can use weaveDNS. Raises UsageError for IPv6 clients."""
    if not options.has(flags.NO_DNS):
        _check_dns_arguments(options, reporter)
    address = options.get(flags.DNS_LISTEN_ADDRESS)
    allowed = options.get(flags.DNS_ALLOW_RECURSION)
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
    if is_ipv6(host) and host != "::" and not options.has(flags.NO_DNS):
        reporter.notice(
            f"WARNING: only containers with an IPv6 route to {host} can use weaveDNS."
            f" To serve all containers, use {_DNS_ON_BOTH}."
        )
    if options.has(flags.NO_DNS) or address is None or is_loopback(host):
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


def _check_dns_arguments(options: LaunchOptions, reporter: Reporter) -> None:
    """Warn if the options from `weave dns-args` cannot work. weaveDNS may still serve other clients."""
    address = options.get(flags.DNS_LISTEN_ADDRESS)
    if address and parse_host_port(address, default_port=DNS_PORT)[1] != DNS_PORT:
        reporter.notice(
            f"WARNING: containers cannot query weaveDNS at {address}, because Docker's --dns takes no port."
            f" For 'weave dns-args' to work, use port {DNS_PORT}, or forward the queries from there."
        )
    domain = options.get(flags.DNS_DOMAIN)
    if domain and not is_searchable(domain):
        reporter.notice(
            f"WARNING: 'docker run' refuses the search domain {domain}. For 'weave dns-args' to work,"
            " choose a --dns-domain of letters, digits and inner hyphens."
        )


def warn_about_wide_subnet(options: LaunchOptions, reporter: Reporter) -> None:
    """Compare a default subnet that exceeds the range with the host's routes. The range has its own check."""
    address_range = options.get(flags.IPALLOC_RANGE) or DEFAULT_RANGE
    subnet = parse_cidr(options.get(flags.IPALLOC_DEFAULT_SUBNET) or address_range)
    if subnet.prefix_len < parse_cidr(address_range).prefix_len and (overlap := find_overlap(subnet)):
        route, device = overlap
        reporter.notice(
            f"WARNING: the default subnet {subnet} overlaps with the route {route} of this host ({device}).\n"
            f"Containers cannot reach the machines behind that route. Use a subnet inside {address_range}.",
            NoticeCode.RANGE_OVERLAP,
        )


def check_subnet(address_range: str | None, subnet: str | None) -> None:
    """Raise UsageError if the default subnet is outside the address range."""
    if subnet is None:
        return
    _require_range(address_range, f"--ipalloc-default-subnet {subnet}")
    allocation_range = parse_cidr(DEFAULT_RANGE if address_range is None else address_range)
    if not allocation_range.network.overlaps(parse_cidr(subnet).network):
        raise UsageError(
            f"the default subnet {subnet} does not overlap with the address range {allocation_range}",
            hint="Give both --ipalloc-range and --ipalloc-default-subnet, the second inside the first.",
            code=Code.BAD_ADDRESS,
        )


def check_ipalloc_init(address_range: str | None, init: str | None) -> None:
    """Raise UsageError for --ipalloc-init without an address range."""
    if init is not None:
        _require_range(address_range, f"--ipalloc-init {init}")


def _require_range(address_range: str | None, option: str) -> None:
    if address_range == "":
        raise UsageError(f"{option} needs an address range", hint="Leave it out, or give --ipalloc-range.")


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
            resolve_peer(name)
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
