"""Tables for terminals: the hosts at the top of `weave status`, and `weave status connections`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rich.cells import cell_len
from rich.text import Text

from weave_cli.base.durations import describe_duration, format_milliseconds
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import split_fix
from weave_cli.base.plurals import format_count
from weave_cli.cli.output.rendering import make_table, measure, render, styled
from weave_cli.cli.output.wrapping import wrap_prose
from weave_cli.diagnosis.connections import LIVE_STATES, find_failure, find_peer, is_self
from weave_cli.diagnosis.encryption import describe_encryption, describe_old_password
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.host_states import Host, HostCondition, list_hosts
from weave_cli.diagnosis.services import UNREACHABLE, list_services
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.router_api.report.mesh import ROUND_TRIP, LocalConnection
from weave_cli.router_api.report.reports import Report

#: Up to this many healthy hosts get a line each.
_MAX_HEALTHY_ROWS: Final = 4
#: An isolated host may be missing hundreds of others.
_MAX_PROBLEMS: Final = 15
_GAP: Final = 2
#: If fewer columns are left, remarks go below their rows.
_MIN_REMARK_WIDTH: Final = 24
_HEADLINE_WIDTH: Final = 70
_MORE: Final = "more: weave doctor"
#: All other states have the style "bad".
_STYLES: Final = {
    **dict.fromkeys(("ok", "established", "this host"), "good"),
    **dict.fromkeys(("slow", "connecting", "pending", "waiting", "left"), "warn"),
}


def draw_hosts(
    report: Report, pending: Sequence[Finding] | None = (), *, width: int, colour: bool = False
) -> Iterator[str]:
    """Yield a summary line, then hosts with problems, then healthy hosts."""
    verdict = reach_verdict(report, pending)
    hosts = verdict.hosts
    if verdict.is_healthy:
        headline = [styled("OK", "good"), styled(verdict.summary)]
    else:
        headline = [styled("PROBLEMS", "bad"), styled(verdict.summary), styled(_MORE)]
        spare = min(width, _HEADLINE_WIDTH) - sum(map(len, headline)) - 2 * _GAP
        headline[1].pad_right(max(0, spare))
    yield from render(make_table([headline], gap=_GAP), colour=colour)
    for problem in verdict.problems:
        text, fix = split_fix(problem)
        yield from wrap_prose(escape_line(text), width, fix)
    healthy = [host for host in hosts if host.state is HostCondition.OK]
    unhealthy = [host for host in hosts if host.state is not HostCondition.OK]
    listed = unhealthy[:_MAX_PROBLEMS] + (healthy if len(healthy) <= _MAX_HEALTHY_ROWS else [])
    if listed:
        yield from _table(
            [("HOST", "STATE", "PATH", "RTT", "SINCE", ""), *map(_host_row, listed)], width, colour=colour
        )
    if rest := unhealthy[_MAX_PROBLEMS:]:
        yield f"{len(rest)} more: {', '.join(dict.fromkeys(host.state for host in rest))}"
    if len(healthy) > _MAX_HEALTHY_ROWS:
        yield f"{len(healthy)} {'more' if listed else 'other'} hosts: {_describe_healthy(healthy)}"
    for loss in verdict.losses[:_MAX_PROBLEMS]:
        yield from wrap_prose(escape_line(loss), width)
    if refusing := next((host for host in hosts if host.refuses_address or host.may_have_moved), None):
        yield from wrap_prose("To fix it:", width, refusing.fix)
    for note in verdict.notes:
        yield from _draw_remark("note:", note, width)
    for subject in verdict.unchecked:
        yield from _draw_remark("not checked:", subject, width)


def draw_totals(report: Report, networks: int, *, width: int) -> Iterator[str]:
    """Yield the lines that replace Weave Net's details: encryption, and the size of the whole mesh."""
    counts = [format_count(networks, "shared network")]
    if "DNS" in report:
        services = list_services(report, list_hosts(report))
        states = [container.state for service in services for container in service.containers]
        lost = f" ({states.count(UNREACHABLE)} unreachable)" if UNREACHABLE in states else ""
        counts.append(format_count(len(states), "container") + lost)
    yield from wrap_prose(f"{describe_encryption(report['Router'])}; {', '.join(counts)}", width)
    if listed := report.get("OnlyNetworks"):
        yield from _draw_remark("OnlyNetworks:", ", ".join(listed), width)
    for label, text in describe_old_password(report["Router"]):
        yield from _draw_remark(f"{label}:", text, width)
    yield from wrap_prose("more: 'weave status services', 'weave status --details'", width)


def _draw_remark(label: str, text: str, width: int) -> Iterable[str]:
    lines = wrap_prose(escape_line(text), width - len(label) - 1)
    return render(make_table([(label, Text("\n".join(lines)))], gap=1))


def draw_connections(report: Report, *, width: int, colour: bool = False) -> Iterator[str]:
    hosts = list_hosts(report)
    silent = {
        host.key: host for host in hosts if host.state is HostCondition.NOT_RESPONDING or host.is_silent
    }
    rows = [("   ADDRESS", "STATE", "SINCE", "")]
    for connection in report["Router"]["Connections"]:
        state = connection["State"]
        seconds = connection.get("Seconds")
        peer = find_peer(connection) if state == "established" else None
        if peer and peer["Name"] in silent:
            state = HostCondition.NOT_RESPONDING
            seconds = silent[peer["Name"]].seconds
        elif is_self(connection):
            state = "this host"
            seconds = None
        elif connection.get("HasLeft"):
            state = "left"
        address = f"{'->' if connection['Outbound'] else '<-'} {connection['Address']}"
        rows.append((address, state, _since(seconds), _describe_connection(connection)))
    return _table(rows, width, colour=colour)


def _host_row(host: Host) -> tuple[str, ...]:
    rtt = "-" if host.round_trip_ms is None else f"{format_milliseconds(host.round_trip_ms)} ms"
    reason = "" if host.is_silent and not host.may_have_moved else host.reason
    return host.label, host.state, host.path or "-", rtt, _since(host.seconds), reason


def _describe_healthy(hosts: Sequence[Host]) -> str:
    parts = ["ok", " and ".join(sorted({host.path for host in hosts}))]
    if rtts := [host.round_trip_ms for host in hosts if host.round_trip_ms is not None]:
        parts.append(f"{format_milliseconds(min(rtts))} to {format_milliseconds(max(rtts))} ms")
    return ", ".join(parts)


def _describe_connection(connection: LocalConnection) -> str:
    if connection["State"] in LIVE_STATES:
        attributes = sorted((connection["Attrs"] or {}).items())
        parts = (
            f"{key}={value}" for key, value in attributes if key not in ("name", "encrypted", ROUND_TRIP)
        )
        return " ".join([*connection["Info"].split(), *parts])
    retry = (
        f"retry in {describe_duration(connection['RetrySeconds'])}" if "RetrySeconds" in connection else ""
    )
    return ", ".join(filter(None, (find_failure(connection).message, retry)))


def _since(seconds: int | None) -> str:
    return "-" if seconds is None else describe_duration(seconds)


def _table(rows: Sequence[Sequence[str]], width: int, *, colour: bool) -> Iterator[str]:
    """Draw a header and rows whose second column is a state and whose last is a remark, which is wrapped."""
    cells: list[Sequence[str | Text]] = [rows[0][:-1]]
    cells += ((name, styled(state, _STYLES.get(state, "bad")), *rest) for name, state, *rest, _ in rows[1:])
    remarks = [escape_line(row[-1]) for row in rows]
    table = make_table(cells, gap=_GAP)
    room = width - measure(table)
    if room >= min(_MIN_REMARK_WIDTH, max(map(cell_len, remarks))):
        wrapped = (Text("\n".join(wrap_prose(remark, room))) for remark in remarks)
        table = make_table(((*row, remark) for row, remark in zip(cells, wrapped, strict=True)), gap=_GAP)
        yield from render(table, colour=colour)
        return
    # A cell of rich cannot span columns.
    for line, remark in zip(render(table, colour=colour), remarks, strict=True):
        yield line
        yield from (" " * _GAP + part for part in wrap_prose(remark, width - _GAP))
