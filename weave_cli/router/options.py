"""The router's command line as one value. Units of earlier releases use these options, too."""

# ruff: noqa: RUF009  (`_option` returns a field, not a default)

from __future__ import annotations

import argparse
import socket
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from typing import Any, NoReturn

from weave_cli import __version__
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.errors import UsageError
from weave_cli.base.logs import LEVELS
from weave_cli.base.names import (
    DEFAULT_DOMAIN,
    DEFAULT_RANGE,
    DOCKER_BRIDGE,
    HTTP_ADDRESS,
    MESH_PORT,
    STATE_DIRECTORY,
    PeerName,
    parse_peer_name,
)
from weave_cli.net.addresses import Cidr, Cidr6, parse_subnet, parse_trusted_subnets
from weave_cli.net.ipam_init import IpamInit, choose_ipam_init
from weave_cli.net.ipv6 import parse_subnet6
from weave_cli.router.wire.intro import HIGHEST_VERSION, LOWEST_VERSION


def _parse_name(text: str) -> PeerName | None:
    name = parse_peer_name(text) if text else None
    if name == 0:
        raise UsageError(f"invalid peer name: {text}", hint="00:00:00:00:00:00 means nobody.")
    return name


def _parse_endpoint(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not host or not port.isdigit() or not 0 <= int(port) < 65536:
        raise UsageError(f"invalid address: {text}, should be ip:port")
    return host, int(port)


def _parse_address(text: str) -> str:
    return "{}:{}".format(*_parse_endpoint(text))


def _parse_optional(text: str) -> str | None:
    return _parse_address(text) if text else None


def _option(flags: str, meaning: str, **attributes: Any) -> Any:
    """A field that an option sets; attributes are those of argparse."""
    return field(metadata={"flags": flags.split(), "attributes": {"help": meaning, **attributes}})


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """What the operator asked of the router; sizes are bytes."""

    peers: tuple[str, ...]
    port: int = _option("--port", "TCP port; frames use UDP port + 1", type=int, default=MESH_PORT)
    host: str | None = _option("--host", "address for connections with peers; default: all")
    name: PeerName | None = _option("--name", "name of this peer, like a MAC address", type=_parse_name)
    nickname: str = _option("--nickname", "name of this peer for people; default: the hostname")
    address_range: Cidr | None = _option("--ipalloc-range", "addresses to allocate from; empty: none")
    default_subnet: Cidr | None = _option("--ipalloc-default-subnet", "default subnet for containers")
    is_range_given: bool
    """False: the range is the default one, unless this host shares another with others."""
    first_ring: IpamInit = _option("--ipalloc-init", "consensus[=N], seed=NAME,... or observer")
    ipv6: bool = _option("--ipv6", "containers get IPv6 addresses, too", action="store_true")
    ipv6_subnet: Cidr6 | None = _option("--ipv6-subnet", "beside the default subnet", type=parse_subnet6)
    discovery: bool = _option("--no-discovery", "connect to the given peers only", action="store_false")
    resumes: bool = _option("--resume", "connect to the peers of the last time", action="store_true")
    connection_limit: int = _option("--conn-limit", "most connections; 0: no limit", type=int, default=200)
    password_file: str | None = _option("--password-file", "file with the password, for its owner only")
    trusted_subnets: tuple[Cidr, ...] = _option(
        "--trusted-subnets", "CIDR,...: do not encrypt to these", type=parse_trusted_subnets, default=()
    )
    lowest_protocol_version: int = _option("--min-protocol-version", "default: 1; encrypted: 2", type=int)
    dns_domain: str = _option("--dns-domain", "domain of weaveDNS", default=DEFAULT_DOMAIN)
    dns_listen: tuple[str, int] | None = _option("--dns-listen-address", "IP:PORT", default="0.0.0.0:53")
    dns_allow_recursion: tuple[Cidr, ...] = _option(
        "--dns-allow-recursion", "CIDR,...: resolve any name for them", type=parse_trusted_subnets, default=()
    )
    dns_ttl: int = _option("--dns-ttl", "seconds that clients may keep answers", type=int, default=1)
    dns_follows_bridge: bool = _option(
        "--dns-follows-bridge --dns-address-may-come",  # the second in units of earlier releases
        "listen on the present address of Docker's bridge, once it has one",
        action="store_true",
    )
    resolv_conf: str = _option("--resolv-conf", "file with upstream resolvers", default="/etc/resolv.conf")
    follows_host_names: bool = _option(
        "--follow-host-names", "keep /etc/hosts and /etc/resolv.conf like the host's", action="store_true"
    )
    http_address: str = _option("--http-addr", "IP:PORT for HTTP", type=_parse_address, default=HTTP_ADDRESS)
    control_sockets: tuple[str, ...] = _option("--control-socket", "unix socket of the API", action="append")
    http_changes: TcpChanges | None = _option(
        "--http-changes", "who may change the router over TCP", choices=[*map(str, TcpChanges)]
    )
    """None: root, unless there is a socket for that."""
    status_address: str | None = _option("--status-addr", "IP:PORT of a read-only API", type=_parse_optional)
    metrics_address: str | None = _option("--metrics-addr", "IP:PORT for metrics only", type=_parse_optional)
    wants_fastdp: bool = _option("--no-fastdp", "send all frames by overlay sleeve", action="store_false")
    mtu: int | None = _option("--mtu", "largest packet; default: what the underlay allows", type=int)
    docker_bridge: str = _option("--docker-bridge", "Docker's default bridge", default=DOCKER_BRIDGE)
    state_directory: str = _option("--state-dir", "directory of the database", default=STATE_DIRECTORY)
    log_level: str = _option("--log-level", "how much to log", choices=list(LEVELS), default="info")


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UsageError(message, hint="See `weave help launch` for the options.")


def parse_options(arguments: Sequence[str]) -> Options:
    """The options; raises UsageError naming what is wrong."""
    parser = _Parser(prog="weaver", allow_abbrev=False, description="The router of Weave.")
    add = parser.add_argument
    add("--version", action="version", version=f"weave router {__version__}")
    for one in fields(Options):
        if one.metadata:
            add(*one.metadata["flags"], dest=one.name, **one.metadata["attributes"])
    parser.set_defaults(nickname=socket.gethostname())
    add("--init-peer-count", type=int, help="same as --ipalloc-init=consensus=N")
    add("--no-dns", action="store_true", help="disable weaveDNS")
    add("peers", nargs="*", metavar="PEER", help="host[:port] of peers to connect to")
    found = parser.parse_intermixed_args(list(arguments))
    if found.resumes and found.peers:
        raise UsageError(
            f"--resume is for the peers of the last time, but {' '.join(found.peers)} is given too",
            hint="Give either.",
        )
    found.is_range_given = found.address_range is not None or bool(found.default_subnet)
    range_text = DEFAULT_RANGE if found.address_range is None else found.address_range
    found.address_range, found.default_subnet = _parse_ranges(range_text, found.default_subnet)
    if not 0 < found.port < 65535:
        raise UsageError(f"invalid port: {found.port}", hint="Give a port from 1 to 65534.")
    # Version 1 introduces itself in clear, to every client that asks.
    if found.lowest_protocol_version is None:
        found.lowest_protocol_version = HIGHEST_VERSION if found.password_file else LOWEST_VERSION
    if not LOWEST_VERSION <= found.lowest_protocol_version <= HIGHEST_VERSION:
        raise UsageError(
            f"invalid --min-protocol-version: {found.lowest_protocol_version}",
            hint=f"It takes a number from {LOWEST_VERSION} to {HIGHEST_VERSION}.",
        )
    if found.init_peer_count is not None and found.init_peer_count < 0:
        raise UsageError(f"invalid --init-peer-count: {found.init_peer_count}")
    if found.address_range is None and (found.first_ring or found.init_peer_count):
        raise UsageError("--ipalloc-init needs an --ipalloc-range")
    found.first_ring = choose_ipam_init(found.first_ring or None, found.init_peer_count)
    found.host = found.host or None
    found.dns_domain = found.dns_domain.removesuffix(".") + "."
    found.dns_listen = None if found.no_dns else _parse_endpoint(found.dns_listen)
    found.http_changes = found.http_changes and TcpChanges(found.http_changes)
    found.peers, found.control_sockets = tuple(found.peers), tuple(found.control_sockets or ())
    return Options(**{one.name: getattr(found, one.name) for one in fields(Options)})


def _parse_ranges(range_text: str, subnet_text: str | None) -> tuple[Cidr | None, Cidr | None]:
    if not range_text:
        if subnet_text:
            raise UsageError("--ipalloc-default-subnet needs an --ipalloc-range")
        return None, None
    address_range = parse_subnet(range_text)
    subnet = parse_subnet(subnet_text) if subnet_text else address_range
    if not subnet.network.overlaps(address_range.network):
        raise UsageError(
            f"IP address allocation default subnet {subnet} does not overlap --ipalloc-range {address_range}"
        )
    return address_range, subnet
