"""Connections to other hosts: established, by the fast overlay, with a sufficient MTU."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.base.durations import describe_duration
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, failure, note, ok, warning
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.devices.underlay import read_underlay_mtu
from weave_cli.net.overlays import IPV6_OVERHEAD, VXLAN_OVERHEAD, WIREGUARD_OVERHEAD
from weave_cli.router_api.report.connection_advice import (
    advise_on_mtu,
    advise_on_ports,
    advise_on_slowdown,
    explain_error,
    find_error,
    find_slowdown,
)
from weave_cli.router_api.report.host_states import NO_RESPONSE, Host, HostState, list_hosts
from weave_cli.router_api.report.report_states import KERNEL_OVERLAYS, find_detour, find_remote, is_ourself
from weave_cli.router_api.report.reports import LocalConnection, Report, Router

_CUT_OFF: Final = "containers on the two hosts cannot reach each other"


def check_mesh(around: Circumstances) -> Iterator[Finding]:
    if around.report is not None:
        mtu = bridge.mtu if (bridge := read_bridge()) else None
        yield from check_connections(around.report["Router"], mtu=mtu, underlay_mtu=read_underlay_mtu())
        yield from check_absent_hosts(around.report)


def check_connections(router: Router, *, mtu: int | None, underlay_mtu: int) -> Iterator[Finding]:
    """mtu: of the bridge and containers; underlay_mtu: of the device that leads to other hosts."""
    connections = router["Connections"]
    if all(is_ourself(one["Info"]) for one in connections):
        yield note(
            "connections.any",
            "this host is connected to no other, nor was it told of any",
            mend="weave connect <address of another host>",
        )
    silent = {one["Name"] for one in router.get("SilentPeers", ())}
    for one in connections:
        if one["State"] in ("established", "pending") and (find_remote(one["Info"]) or ("",))[0] in silent:
            continue  # see check_absent_hosts
        if is_ourself(one["Info"]):
            yield ok("connections.state", f"{one['Address']} is this host itself")
        elif one["State"] == "established":
            yield from _check_established(one, router)
        elif one["State"] == "pending":
            who = _find_nickname(one) or one["Address"]
            yield note("connections.state", f"the connection to {who} is being made")
        else:
            yield _explain(one, router)
    yield from _check_old_password(router)
    if mtu is not None:
        has_tunnel = any((one["Attrs"] or {}).get("name") == "wireguard" for one in connections)
        has_ipv6 = any(one["Address"].startswith("[") and one["Attrs"] for one in connections)
        overhead = VXLAN_OVERHEAD + WIREGUARD_OVERHEAD * has_tunnel + IPV6_OVERHEAD * has_ipv6
        yield _check_own_mtu(mtu, underlay_mtu, overhead)


def _check_old_password(router: Router) -> Iterator[Finding]:
    """Only on hosts that accept two passwords."""
    users = router.get("OldPasswordUsers")
    if users:
        yield note(
            "connections.password",
            f"{', '.join(one['NickName'] for one in users)}: connected with the old password",
            mend="weave stop; weave launch --resume --password-file NEW --password-file OLD (there)",
        )
    elif users is not None:
        yield note(
            "connections.password",
            "the old password is accepted, but no connected host uses it any more",
            mend="when all hosts have the new one: weave stop; weave launch --resume --password-file NEW",
        )


def _find_nickname(one: LocalConnection) -> str:
    """Empty without a connection."""
    return (find_remote(one["Info"]) or ("", ""))[1]


def _check_established(one: LocalConnection, router: Router) -> Iterator[Finding]:
    attributes = one["Attrs"] or {}
    overlay, mtu = attributes.get("name"), attributes.get("mtu")
    who = f"{_find_nickname(one)} ({one['Address']})"
    better, reason = find_detour(attributes) or ("", "")
    data_port = router["Port"] + 1
    if overlay in KERNEL_OVERLAYS:
        yield ok("connections.state", f"{who}: {overlay}, in the kernel, MTU {mtu}")
    elif overlay is None:
        yield failure(
            "connections.state",
            f"{who}: connected, but no overlay carries frames",
            why=_CUT_OFF,
            mend=advise_on_ports(router["Port"]),
        )
    elif not find_slowdown(one):
        yield ok("connections.state", f"{who}: {overlay}, MTU {mtu}{f' ({reason})' if reason else ''}")
    else:
        yield warning(
            "connections.overlay",
            f"{who}: frames go by {overlay} because {better} does not work: {reason}",
            why="this is several times slower and uses much CPU",
            mend=advise_on_slowdown(reason, data_port),
        )
    if (path_mtu := attributes.get("path_mtu")) is not None:
        is_known = isinstance(path_mtu, int)
        carried = f"carries packets of {path_mtu} bytes" if is_known else "drops large packets"
        yield warning(
            "connections.mtu",
            f"{who}: the path {carried} of containers, their MTU is {mtu}",
            why="large packets are fragmented or lost",
            mend=advise_on_mtu(path_mtu),
        )


def _explain(one: LocalConnection, router: Router) -> Finding:
    address, state, info = one["Address"], one["State"], find_error(one)
    seen = f"{address}: {state}" + (f": {info}" if info else "")
    if known := explain_error(info, address, router):
        verdict = warning if "this host has no IPv" in info else failure
        return verdict("connections.state", seen, why=known[0], mend=known[1])
    if state in ("connecting", "waiting"):
        return note("connections.state", seen)
    return failure(
        "connections.state", seen, why="that host is not connected", mend="docker logs weave (on both hosts)"
    )


def _check_own_mtu(mtu: int, underlay_mtu: int, overhead: int) -> Finding:
    needed = mtu + overhead
    if needed <= underlay_mtu:
        return ok("connections.own-mtu", f"MTU of containers {mtu}, of the way out {underlay_mtu}")
    return warning(
        "connections.own-mtu",
        f"the MTU {mtu} needs packets of {needed} bytes between hosts, the network device allows"
        f" {underlay_mtu}",
        why="large packets are fragmented or lost",
        mend=f"weave stop; WEAVE_MTU={underlay_mtu - overhead} weave launch ...",
    )


def check_absent_hosts(report: Report) -> Iterator[Finding]:
    """Leaves out hosts that this one dials: the checks of connections have them."""
    for host in list_hosts(report):
        is_absent = not host.is_in_mesh or host.reason == NO_RESPONSE
        if is_absent and (not host.is_dialled or (host.owned and host.state is HostState.GONE)):
            yield _explain_absence(host)


def _explain_absence(host: Host) -> Finding:
    code = "connections.absent"
    since = "" if host.seconds is None else f" for {describe_duration(host.seconds)}"
    seen = f"{host.label} has not been connected{since}: {host.reason}"
    if host.state is HostState.GONE:
        return warning(code, seen, why=f"nobody can use its {host.owned} addresses", mend=host.fix)
    if host.state is HostState.REFUSED:
        # Anybody can knock with a wrong password: that is a failure only for a host of ours.
        return (failure if host.owned else warning)(code, seen, why=_CUT_OFF, mend=host.fix)
    if host.reason == NO_RESPONSE:
        return failure(code, f"{host.label} has not responded{since}", why=_CUT_OFF, mend=host.fix)
    return note(code, seen)
