"""For terminals: the table of hosts that `weave status` begins with, and that of connections."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.durations import describe_duration, format_milliseconds
from weave_cli.cli.output.drawing import Colorize, align, width_of
from weave_cli.router_api.report.connection_advice import find_error
from weave_cli.router_api.report.host_states import (
    NO_RESPONSE,
    Host,
    HostState,
    list_hosts,
    list_local_problems,
    summarize,
)
from weave_cli.router_api.report.report_states import find_remote, is_ourself
from weave_cli.router_api.report.reports import ROUND_TRIP, LocalConnection, Report

#: So many healthy hosts have a line each.
_FEW: Final = 4
#: A host that is cut off misses hundreds of others.
_MAX_PROBLEMS: Final = 15
_GAP: Final = "  "
#: With less room than this, a remark goes below its line.
_NARROWEST_REMARK: Final = 24
_MORE: Final = "more: weave doctor"
#: All other states are bad.
_MEANINGS: Final = {
    **dict.fromkeys(("ok", "established", "this host"), "good"),
    **dict.fromkeys(("slow", "connecting", "pending", "waiting"), "warn"),
}


def draw_hosts(report: Report, *, width: int, paint: Colorize) -> Iterator[str]:
    """The verdict in one line, hosts with problems, and the others."""
    hosts, local = list_hosts(report), list(list_local_problems(report))
    is_healthy, summary = summarize(hosts, local)
    if is_healthy:
        yield f"{paint('OK', 'good')}  {summary}"
    else:
        yield f"{paint('PROBLEMS', 'bad')}  {summary.ljust(min(width, 70) - len(_MORE) - 12)}  {_MORE}"
    for problem in local:
        yield from textwrap.wrap(problem, width)
    healthy = [host for host in hosts if host.state is HostState.OK]
    troubled = [host for host in hosts if host.state is not HostState.OK]
    listed = troubled[:_MAX_PROBLEMS] + (healthy if len(healthy) <= _FEW else [])
    if listed:
        yield from _table(
            [("HOST", "STATE", "PATH", "RTT", "SINCE", ""), *map(_host_row, listed)], width, paint
        )
    if rest := troubled[_MAX_PROBLEMS:]:
        yield f"{len(rest)} more: {', '.join(dict.fromkeys(host.state for host in rest))}"
    if len(healthy) > _FEW:
        yield f"{len(healthy)} {'more' if listed else 'other'} hosts: {_describe_healthy(healthy)}"


def draw_connections(report: Report, *, width: int, paint: Colorize) -> Iterator[str]:
    silent = {host.key: host for host in list_hosts(report) if host.state is HostState.NOT_RESPONDING}
    rows = [("   ADDRESS", "STATE", "SINCE", "")]
    for one in report["Router"]["Connections"]:
        state, seconds = one["State"], one.get("Seconds")
        remote = find_remote(one["Info"]) if state == "established" else None
        if remote and remote[0] in silent:
            state, seconds = HostState.NOT_RESPONDING, silent[remote[0]].seconds
        elif is_ourself(one["Info"]):
            state, seconds = "this host", None
        address = f"{'->' if one['Outbound'] else '<-'} {one['Address']}"
        rows.append((address, state, _since(seconds), _describe_connection(one)))
    return _table(rows, width, paint)


def _host_row(host: Host) -> tuple[str, ...]:
    trip = "-" if host.round_trip_ms is None else f"{format_milliseconds(host.round_trip_ms)} ms"
    reason = "" if host.reason == NO_RESPONSE else host.reason
    return host.label, host.state, host.path or "-", trip, _since(host.seconds), reason


def _describe_healthy(hosts: Sequence[Host]) -> str:
    words = ["ok", " and ".join(sorted({host.path for host in hosts}))]
    if trips := [host.round_trip_ms for host in hosts if host.round_trip_ms is not None]:
        words.append(f"{format_milliseconds(min(trips))} to {format_milliseconds(max(trips))} ms")
    return ", ".join(words)


def _describe_connection(one: LocalConnection) -> str:
    if one["State"] in ("established", "pending"):
        attributes = sorted((one["Attrs"] or {}).items())
        words = (
            f"{key}={value}" for key, value in attributes if key not in ("name", "encrypted", ROUND_TRIP)
        )
        return " ".join([*one["Info"].split(), *words])
    retry = f"retry in {describe_duration(one['RetrySeconds'])}" if "RetrySeconds" in one else ""
    return ", ".join(filter(None, (find_error(one), retry)))


def _since(seconds: int | None) -> str:
    return "-" if seconds is None else describe_duration(seconds)


def _table(rows: Sequence[Sequence[str]], width: int, paint: Colorize) -> Iterator[str]:
    """The second column is a state, the last one a remark, which is wrapped."""
    for (*cells, remark), padded in zip(rows, align([row[:-1] for row in rows]), strict=True):
        used = width_of(_GAP.join([*padded, ""]))
        if cells[1] != "STATE":
            padded[1] = paint(padded[1], _MEANINGS.get(cells[1], "bad"))
        is_beside = width - used >= min(_NARROWEST_REMARK, len(remark))
        indent = used if is_beside else len(_GAP)
        lines = textwrap.wrap(remark, max(1, width - indent), break_long_words=False, break_on_hyphens=False)
        yield _GAP.join([*padded, lines.pop(0) if lines and is_beside else ""]).rstrip()
        yield from (" " * indent + line for line in lines)
