"""Joining a mesh after a launch: `--wait`, and the command that other hosts use to join."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import DEFAULT_RANGE, MESH_PORT
from weave_cli.base.durations import format_duration
from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import RouterError
from weave_cli.base.host_port import split_host_port
from weave_cli.base.plurals import format_count
from weave_cli.base.reporter import Reporter
from weave_cli.diagnosis.connections import is_needed, is_self
from weave_cli.host.system.own_addresses import find_default_source, list_external_addresses
from weave_cli.host.system.peer_lookup import resolve_peer
from weave_cli.lifecycle.membership.overlay_warning import warn_without_overlay
from weave_cli.net.only_networks import format_option
from weave_cli.net.private_addresses import is_private
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.2

#: The label of the address range among the missing peers.
_RING: Final = "the address range"
#: Why a connection stays pending: the routers have met over TCP, but their heartbeats get no response.
NO_UDP: Final = "TCP works, but UDP does not"


class NotJoinedError(RouterError):
    """The router runs, but --wait timed out."""

    exit_status = ExitStatus.NOT_JOINED
    code = Code.NOT_JOINED

    def __init__(self, missing: Mapping[str, str], limit_s: float) -> None:
        lines = "".join(f"\n  {label}: {reason}" for label, reason in missing.items())
        hint = "It keeps trying; see 'weave status connections'. To stop it: 'weave stop'."
        if NO_UDP in missing.values():
            hint = f"Open the UDP ports in the firewalls of that host and its provider.\n{hint}"
        super().__init__(
            f"weave is running, but after {format_duration(limit_s)} these are still missing:{lines}",
            hint=hint,
        )
        self.missing = missing


class AwaitedPeer(NamedTuple):
    """A peer from the command line, with its IP addresses; none if its name cannot be resolved."""

    text: str
    ips: tuple[str, ...]
    port: int


class _Obstacle(NamedTuple):
    """Why a peer is not connected."""

    reason: str
    is_permanent: bool = False


def wait_until_joined(
    api: RouterClient,
    peers: Sequence[str],
    *,
    port: int,
    limit_s: float,
    reporter: Reporter,
) -> None:
    """Wait until the peers are connected and addresses can be allocated.

    port: the default port of peers.
    Raises NotJoinedError after `limit_s`, or immediately if a peer can never connect.
    """
    deadline = read_steady() + limit_s
    is_primed = False
    while True:
        missing = {"the router": "not responding"}
        obstacles: list[_Obstacle | None] = []
        with suppress(RouterError):
            report = api.read_report()
            awaited = [resolve(peer, port) for peer in peers]
            missing = find_missing(report, awaited)
            obstacles = [_find_obstacle(report, peer) for peer in awaited]
            if _RING in missing and not is_primed:
                is_primed = True  # the range is divided only on the first request
                threading.Thread(target=_request_ring, args=(api,), daemon=True).start()
        if not missing:
            if peers:
                warn_without_overlay(api, reporter)
            return
        if read_steady() >= deadline or any(obstacle and obstacle.is_permanent for obstacle in obstacles):
            raise NotJoinedError(missing, limit_s)
        reporter.progress(f"waiting for {', '.join(missing)}")
        time.sleep(min(_POLL_S, max(0.0, deadline - read_steady())))


def resolve(peer: str, port: int) -> AwaitedPeer:
    """Resolve a peer as the router does. The result is not cached, because DNS may change."""
    host, port_text = split_host_port(peer)
    number = int(port_text) if port_text.isascii() and port_text.isdigit() else port
    try:
        return AwaitedPeer(text=peer, ips=tuple(resolve_peer(host)), port=number)
    except (OSError, UnicodeError):
        return AwaitedPeer(text=peer, ips=(), port=number)


def find_missing(report: Report, peers: Sequence[AwaitedPeer]) -> dict[str, str]:
    """Return the missing peers with the reason that the router reports; empty if all are connected."""
    missing = {peer.text: obstacle.reason for peer in peers if (obstacle := _find_obstacle(report, peer))}
    if "IPAM" in report and not report["IPAM"]["Entries"]:
        missing[_RING] = _describe_election(report["IPAM"])
    return missing


def _find_obstacle(report: Report, peer: AwaitedPeer) -> _Obstacle | None:
    """Return why the peer is not connected; None if it is, in either direction, or if it is this host."""
    if not peer.ips:
        return _Obstacle("its name cannot be resolved")
    obstacles = dict.fromkeys(peer.ips, _Obstacle("not tried yet"))
    for connection in report["Router"]["Connections"]:
        host, port = split_host_port(connection["Address"])
        if host not in peer.ips or (connection["Outbound"] and port != str(peer.port)):
            continue
        if connection["State"] == "established":
            return None
        if is_self(connection):
            obstacles.pop(host, None)
        elif connection["State"] == "failed":
            obstacles[host] = _Obstacle(connection["Info"], is_permanent="RetrySeconds" not in connection)
        elif connection["State"] == "pending":
            obstacles[host] = _Obstacle(NO_UDP)
        else:
            obstacles[host] = _Obstacle(f"{connection['State']} {connection['Info']}".strip())
    return next(iter(obstacles.values()), None)


def _describe_election(ipam: Ipam) -> str:
    paxos = ipam["Paxos"]
    if paxos is None or not paxos["Elector"]:
        return "not divided yet"
    return f"awaiting consensus (quorum: {paxos['Quorum']}, known: {paxos['KnownNodes']})"


def _request_ring(api: RouterClient) -> None:
    with suppress(RouterError):
        api.wait_for_ring()


def advise_on_open_ports(port: int) -> str:
    return (
        f"Open TCP port {port} and UDP ports {port} and {port + 1} in the firewalls of this host and its"
        " provider, then repeat this command."
    )


def advise_on_adding_hosts(report: Report, host: str | None, *, allows_subnets: bool) -> str | None:
    """Say how another host joins this one without an invitation. None if this host has no usable address.

    host: the value of --host. allows_subnets: whether it has --allow-from.
    """
    address = host if host and host not in ("0.0.0.0", "::") else _choose_address()
    if address is None:
        return None
    command = _make_join_command(report, address)
    if report["Router"]["Encryption"] or allows_subnets or is_private(address):
        return f"On other hosts: {command}"
    return (
        "Without encryption, this host refuses public addresses that it does not know.\n"
        "To encrypt the mesh and add a host, run: weave relaunch --encrypt && weave invite\n"
        f"Or run 'weave connect OTHER_HOST' here, and on the other host: {command}"
    )


def _make_join_command(report: Report, address: str) -> str:
    """Return the command that joins this host, with the options that hosts share, and its limit."""
    router = report["Router"]
    options = []
    if router["Port"] != MESH_PORT:
        options.append(f"--port={router['Port']}")
    address_range = report["IPAM"]["Range"] if "IPAM" in report else ""
    if address_range != DEFAULT_RANGE:
        options.append(f"--ipalloc-range={address_range}")
    if listed := report.get("OnlyNetworks"):
        options.append(format_option(listed))
    if router["Encryption"]:
        options.append("--password-file=FILE")
    return " ".join(["weave launch", *options, address])


def summarize(report: Report, daemons: Iterable[str]) -> str:
    """Return the line with which a launch ends on a terminal."""
    router = report["Router"]
    encryption = "encrypted" if router["Encryption"] else "not encrypted"
    hosts = format_count(len(router["Peers"]), "host")
    # A relaunched host that the others dial has no targets, but knows their address ranges.
    entries = report["IPAM"]["Entries"] if "IPAM" in report else None
    has_others = any(entry["Peer"] != router["Name"] for entry in entries or ())
    is_waiting = len(router["Peers"]) == 1 and (has_others or any(map(is_needed, router["Connections"])))
    if is_waiting:
        hosts += ", not connected yet"
    return f"Running {', '.join(daemons)}; {encryption}; {hosts}."


def _choose_address() -> str | None:
    addresses = list_external_addresses()
    preferred = (find_default_source(ipv6=ipv6) for ipv6 in (False, True))
    return next((address for address in (*preferred, *addresses) if address in addresses), None)
