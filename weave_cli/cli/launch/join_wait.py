"""`weave launch --wait`: waits until peers are connected and addresses can be allocated."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.durations import format_duration
from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import RouterError
from weave_cli.base.reporter import Reporter
from weave_cli.host.netlink.ip_sockets import resolve_host
from weave_cli.net.addresses import split_host_port
from weave_cli.router_api.report.report_states import is_ourself
from weave_cli.router_api.report.reports import Ipam, Report
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.2

#: Listed with the peers that are missing.
_RING: Final = "the address range"


class NotJoined(RouterError):
    """The router runs, but --wait timed out."""

    exit_status = ExitStatus.NOT_JOINED
    code = Code.NOT_JOINED


class Awaited(NamedTuple):
    """A peer from the command line, with its IP addresses; none if its name cannot be resolved."""

    text: str
    ips: tuple[str, ...]
    port: int


def wait_until_joined(
    api: RouterClient, peers: Sequence[str], *, port: int, limit_s: float, reporter: Reporter
) -> None:
    """Raise NotJoined after the limit, or at once if a peer can never connect; port: the default port."""
    deadline = time.monotonic() + limit_s
    is_primed = False
    while True:
        missing: Mapping[str, str] = {"the router": "it does not answer"}
        with suppress(RouterError):
            report: Report = json.loads(api.get_report())
            missing = find_missing(report, [resolve(peer, port) for peer in peers])
            if _RING in missing and not is_primed:
                is_primed = True  # the range is divided only when somebody asks for an address
                threading.Thread(target=_request_ring, args=(api,), daemon=True).start()
        if not missing:
            return
        if time.monotonic() >= deadline or any(
            reason.endswith("retry: never") for reason in missing.values()
        ):
            raise _not_joined(missing, limit_s)
        reporter.progress(f"waiting for {', '.join(missing)}")
        time.sleep(min(_POLL_S, max(0.0, deadline - time.monotonic())))


def resolve(peer: str, port: int) -> Awaited:
    """Resolve like the router, each time anew because DNS may change."""
    host, given = split_host_port(peer)
    number = int(given) if given.isascii() and given.isdigit() else port
    try:
        return Awaited(text=peer, ips=tuple(resolve_host(host)), port=number)
    except (OSError, UnicodeError):
        return Awaited(text=peer, ips=(), port=number)


def find_missing(report: Report, peers: Sequence[Awaited]) -> dict[str, str]:
    """Missing peers with the reason that the router reports; empty if all are connected."""
    missing = {peer.text: reason for peer in peers if (reason := _find_obstacle(report, peer)) is not None}
    if "IPAM" in report and not report["IPAM"]["Entries"]:
        missing[_RING] = _describe_election(report["IPAM"])
    return missing


def _find_obstacle(report: Report, peer: Awaited) -> str | None:
    """None if connected, in either direction, or if the peer is this host."""
    if not peer.ips:
        return "its name cannot be resolved"
    obstacles = dict.fromkeys(peer.ips, "not tried yet")
    for one in report["Router"]["Connections"]:
        host, port = split_host_port(one["Address"])
        if host not in peer.ips or (one["Outbound"] and port != str(peer.port)):
            continue
        if one["State"] == "established":
            return None
        if is_ourself(one["Info"]):
            obstacles.pop(host, None)
        else:
            obstacles[host] = (
                one["Info"] if one["State"] == "failed" else f"{one['State']} {one['Info']}".strip()
            )
    return next(iter(obstacles.values()), None)


def _describe_election(ipam: Ipam) -> str:
    paxos = ipam["Paxos"]
    if paxos is None or not paxos["Elector"]:
        return "nobody has divided it yet"
    return f"awaiting consensus (quorum: {paxos['Quorum']}, known: {paxos['KnownNodes']})"


def _request_ring(api: RouterClient) -> None:
    with suppress(RouterError):
        api.wait_for_ring()


def _not_joined(missing: Mapping[str, str], limit_s: float) -> NotJoined:
    lines = "".join(f"\n  {label}: {reason}" for label, reason in missing.items())
    return NotJoined(
        f"weave runs, but after {format_duration(limit_s)} these are still missing:{lines}",
        hint="It keeps trying; see 'weave status connections'. 'weave stop' ends it.",
    )
