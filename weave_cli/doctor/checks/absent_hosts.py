"""Hosts that do not respond or are not connected: wait for them, fix their launch, or give them up."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.contracts.host_states import NO_RESPONSE, Host, HostState, list_hosts
from weave_cli.contracts.reports import Report
from weave_cli.doctor.findings import Finding, failure, note, warning
from weave_cli.durations import describe_duration

_CODE: Final = "connections.absent"
_CUT_OFF: Final = "containers on the two hosts cannot reach each other"


def check_absent_hosts(report: Report) -> Iterator[Finding]:
    """Leaves out hosts that this one dials: the checks of connections have them."""
    for host in list_hosts(report):
        is_absent = not host.is_in_mesh or host.reason == NO_RESPONSE
        if is_absent and (not host.is_dialled or (host.owned and host.state is HostState.GONE)):
            yield _describe(host)


def _describe(host: Host) -> Finding:
    since = "" if host.seconds is None else f" for {describe_duration(host.seconds)}"
    seen = f"{host.label} has not been connected{since}: {host.reason}"
    if host.state is HostState.GONE:
        return warning(_CODE, seen, why=f"nobody can use its {host.owned} addresses", mend=host.fix)
    if host.state is HostState.REFUSED:
        # Anybody can knock with a wrong password: that is a failure only for a host of ours.
        return (failure if host.owned else warning)(_CODE, seen, why=_CUT_OFF, mend=host.fix)
    if host.reason == NO_RESPONSE:
        return failure(_CODE, f"{host.label} has not responded{since}", why=_CUT_OFF, mend=host.fix)
    return note(_CODE, seen)
