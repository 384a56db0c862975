"""Declares the router's options. router/options.py applies the defaults that depend on other options."""

# ruff: noqa: RUF009  (the methods of `Section` return fields, not defaults)

from __future__ import annotations

import re
from dataclasses import dataclass

from weave_cli.base.constants import DEFAULT_DOMAIN, DOCKER_BRIDGE, HTTP_ADDRESS, MESH_PORT, STATE_DIRECTORY
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.durations import parse_lease
from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import join_host_port, parse_listener
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.daemon.options import DaemonOptions, Section, only_networks_option
from weave_cli.net.addresses import Cidr, Cidr6, normalize_ip, parse_subnet, parse_trusted_subnets
from weave_cli.net.ipam_init import IpamInit, parse_ipam_init
from weave_cli.net.ipv6 import parse_subnet6


def _parse_name(text: str) -> PeerName | None:
    name = parse_peer_name(text) if text else None
    if name == 0:
        raise UsageError(f"invalid peer name: {text}", hint="00:00:00:00:00:00 is reserved.")
    return name


def parse_endpoint(text: str) -> tuple[str, int]:
    """Parse a listen address on the router's own command line, which needs a host. Raises UsageError."""
    host, port = parse_listener(text, lowest_port=0)
    if not host:
        raise UsageError(f"invalid address: {text}, should be ip:port")
    return host, port


def _check_listener(text: str) -> str:
    parse_endpoint(text)
    return text


def _normalize_listener(text: str) -> str | None:
    """Return IP:PORT in its canonical form. As in Weave Net, the IP may be omitted; it is then 0.0.0.0."""
    if not text:
        return None
    host, port = parse_listener(text)
    return join_host_port(normalize_ip(host or "0.0.0.0"), port)


def _normalize_domain(text: str) -> str:
    """Reject an empty domain, such as that of an unset variable: weaveDNS would answer for all names."""
    if not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?", text, re.ASCII):
        raise UsageError(f"invalid domain: {text!r}", hint="Example: weave.local.")
    return text


#: How to parse the kinds of values that several options have.
_SUBNET = {
    "parse": lambda text: parse_subnet(text) if text else None,
    "normalize": lambda text: text and str(parse_subnet(text)),
}
_SUBNETS = {
    "default": (),
    "parse": parse_trusted_subnets,
    "normalize": lambda text: ",".join(map(str, parse_trusted_subnets(text))) or None,
}
_LISTENER = {"parse": lambda text: _check_listener(text) if text else None, "normalize": _normalize_listener}


@dataclass(frozen=True, kw_only=True)
class RouterOptions(DaemonOptions):
    """The router's command line."""

    peers: tuple[str, ...]
    is_range_given: bool
    """Whether the command line names an address range or a default subnet.

    If False, the default range applies, unless this host already shares another one with its peers.
    """

    nickname: str = Section.HOST.option(
        "--nickname", "NAME", "Display name of this host (default: its hostname)"
    )
    name: PeerName | None = Section.HOST.option(
        "--name",
        "MAC",
        "Unique peer name (default: derived from the machine ID)",
        parse=_parse_name,
        normalize=lambda text: format_peer_name(parse_peer_name(text)),
    )
    discovery: bool = Section.HOST.switch(
        "--no-discovery", "Dial only the given peers; other hosts can still connect", default=True
    )
    connection_limit: int = Section.HOST.option(
        "--conn-limit",
        "N",
        "Maximum number of connections; 0: no limit (default 200)",
        default=200,
        limits=(0, None),
    )
    lowest_protocol_version: int = Section.HOST.option(
        "--min-protocol-version",
        "N",
        "Lowest mesh protocol version to accept (default: 2 in an encrypted mesh, otherwise 1)",
        limits=(1, 2),
    )
    dns_domain: str = Section.DNS.option(
        "--dns-domain",
        "DOMAIN",
        "Domain of weaveDNS (default weave.local)",
        default=DEFAULT_DOMAIN,
        parse=lambda text: text.removesuffix(".") + ".",
        normalize=_normalize_domain,
        sharing="mesh-wide",
    )
    dns_ttl: int = Section.DNS.option(
        "--dns-ttl", "SECONDS", "TTL of weaveDNS records (default 1)", default=1, limits=(0, 2**31 - 1)
    )
    metrics_address: str | None = Section.OTHER.option(
        "--metrics-addr", "IP:PORT", "Additional address that serves only Prometheus metrics", **_LISTENER
    )
    address_range: Cidr | None = Section.ADDRESSES.option(
        "--ipalloc-range",
        "CIDR",
        "Address range, the same on all hosts; empty: no allocation (default 10.32.0.0/12)",
        sharing="mesh-wide",
        **_SUBNET,
    )
    default_subnet: Cidr | None = Section.ADDRESSES.option(
        "--ipalloc-default-subnet",
        "CIDR",
        "Default subnet for containers (default: the whole range)",
        sharing="inherited",
        **_SUBNET,
    )
    first_ring: IpamInit = Section.ADDRESSES.option(
        "--ipalloc-init",
        "HOW",
        "How a new mesh first divides the address range. 'consensus', the default: the hosts vote."
        " 'consensus=N': the vote needs more than half of N hosts. 'seed=NAME,...': the hosts with these"
        " peer names share the range without a vote. 'observer': this host waits for the others to"
        " divide it",
        normalize=lambda text: str(parse_ipam_init(text)) if text else None,
        prefixes_errors=False,  # they have Weave Net's text
    )
    lease_s: int = Section.ADDRESSES.option(
        "--ephemeral",
        "[TIME]",
        "Let the other hosts remove this one after it has been unreachable for TIME; --ephemeral alone"
        " means 10m",
        default=0,
        bare="10m",
        parse=parse_lease,
    )
    ipv6: bool = Section.ADDRESSES.switch(
        "--ipv6", "Also assign IPv6 addresses to containers", sharing="mesh-wide"
    )
    ipv6_subnet: Cidr6 | None = Section.ADDRESSES.option(
        "--ipv6-subnet",
        "CIDR",
        "IPv6 subnet, the same on all hosts; implies --ipv6 (default: a unique local /64)",
        parse=parse_subnet6,
        normalize=lambda text: str(parse_subnet6(text)),
        sharing="mesh-wide",
    )
    init_peer_count: int | None = Section.ADDRESSES.option(
        "--init-peer-count",
        "N",
        "Initial number of hosts; same as --ipalloc-init consensus=N",
        limits=(0, None),
        storage="none",
    )
    resumes: bool = Section.JOINING.switch(
        "--resume", "Use the stored options, password and peers", storage="none"
    )
    wants_dns: bool = Section.DNS.switch("--no-dns", "Disable weaveDNS", default=True)
    dns_listen: tuple[str, int] | None = Section.DNS.option(
        "--dns-listen-address",
        "IP:PORT",
        "Address on which weaveDNS listens (default: port 53 on Docker's bridge)",
        normalize=_normalize_listener,
    )
    dns_allow_recursion: tuple[Cidr, ...] = Section.DNS.option(
        "--dns-allow-recursion",
        "CIDR,...",
        "With --dns-listen-address, also resolve names outside weave's domain for clients in these"
        " subnets (default: only for this host and its containers)",
        **_SUBNETS,
    )
    host: str | None = Section.HOST.option(
        "--host",
        "IP",
        "Address of this host to use for connections with peers (default: all)",
        parse=lambda text: text or None,
        normalize=lambda text: text and normalize_ip(text),
    )
    port: int = Section.HOST.option(
        "--port",
        "N",
        "Use TCP port N and UDP ports N and N+1 between hosts (default: $WEAVE_PORT, or 6783)",
        default=MESH_PORT,
        limits=(1, 65534),
        sharing="mesh-wide",
    )
    trusted_subnets: tuple[Cidr, ...] = Section.JOINING.option(
        "--trusted-subnets",
        "CIDR,...",
        "Do not encrypt between hosts in these subnets; set it on both. Open UDP 6785 (--port + 2) too",
        **_SUBNETS,
    )
    allow_from: tuple[Cidr, ...] = Section.HOST.option(
        "--allow-from",
        "CIDR,...",
        "Without encryption, also let any machine in these subnets join (default: only private addresses,"
        " the given peers, and the hosts that they introduce)",
        **_SUBNETS,
    )
    only_networks: tuple[str, ...] = only_networks_option()
    wants_shortcut: bool = Section.HOST.switch(
        "--no-shortcut",
        "Send all traffic between hosts through the bridge, which is slower on a host that filters bridges",
        default=True,
    )

    # Options of Weave Net 2. Variables are preferred, because other commands need these settings as well.
    mtu: int | None = Section.HIDDEN.option(
        "--mtu", None, "Same as WEAVE_MTU", limits=(576, 65535), sharing="inherited"
    )
    wants_fastdp: bool = Section.HIDDEN.switch("--no-fastdp", "Same as WEAVE_NO_FASTDP", default=True)
    status_address: str | None = Section.HIDDEN.option(
        "--status-addr", None, "Same as WEAVE_STATUS_ADDR", **_LISTENER
    )

    password_file: str | None = Section.INTERNAL.option(
        "--password-file", "FILE", "File with the password (mode 0600)"
    )
    dns_follows_bridge: bool = Section.INTERNAL.switch(
        "--dns-follows-bridge",
        "Listen for DNS on the current address of Docker's bridge, as soon as it has one",
        aliases=("--dns-address-may-come",),  # in units of 0.1.0
    )
    resolv_conf: str = Section.INTERNAL.option(
        "--resolv-conf", "FILE", "Upstream resolvers", default="/etc/resolv.conf"
    )
    follows_host_names: bool = Section.INTERNAL.switch(
        "--follow-host-names", "Sync /etc/hosts and /etc/resolv.conf with the host's"
    )
    http_address: str = Section.INTERNAL.option(
        "--http-addr", "IP:PORT", "Address of the HTTP API", default=HTTP_ADDRESS, parse=_check_listener
    )
    control_sockets: tuple[str, ...] = Section.INTERNAL.option(
        "--control-socket", "PATH", "Unix socket of the API", default=(), repeatable=True
    )
    http_changes: TcpChanges | None = Section.INTERNAL.option(
        "--http-changes",
        None,
        "Who may make changes over TCP (default: root, or nobody if there is a control socket)",
        parse=TcpChanges,
        choices=tuple(TcpChanges),
    )
    docker_bridge: str = Section.INTERNAL.option(
        "--docker-bridge", "NAME", "Docker's default bridge", default=DOCKER_BRIDGE
    )
    state_directory: str = Section.INTERNAL.option(
        "--state-dir", "PATH", "Directory of the database", default=STATE_DIRECTORY
    )
