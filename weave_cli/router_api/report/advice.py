"""Explains what is wrong with a connection to another host, and how to fix it.

A fix can be pasted into a shell on this host. Remarks, alternatives, and commands that are only safe on
another host go into a trailing comment, which may be all of it.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from weave_cli.base.connection_failures import (
    CLOCK_SKEW_LIMIT_S,
    PASSWORD_FAILURES,
    Failure,
    FailureCode,
    MergeObstacle,
    MeshSide,
    MeshSides,
)
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.durations import describe_duration
from weave_cli.base.escaping import quote_argument
from weave_cli.base.host_port import host_of, split_host_port
from weave_cli.base.names import MODULES_FILE
from weave_cli.base.plurals import format_count
from weave_cli.base.settings import is_older
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.net.join_advice import TAKE_BACK, advise_on_joining
from weave_cli.router_api.report.connections import find_refusal
from weave_cli.router_api.report.lower_mtu import find_measured_mtu, guess_mtu, list_black_holes
from weave_cli.router_api.report.mesh import FallbackCode, OverlayFallback, Router


class Advice(NamedTuple):
    """What an error means, and how to fix it."""

    meaning: str
    fix: str


SET_CLOCK: Final = "timedatectl set-ntp true || chronyc makestep"
#: Discards this host's addresses, but keeps its options, peers and secret.
START_OVER: Final = "weave reset --keep-config && weave relaunch"
NO_ADDRESS_FAMILY: Final = (FailureCode.NO_IPV4, FailureCode.NO_IPV6)
ADD_ADDRESS_FAMILY: Final = "# give one of the two hosts an address of the other family"
_SEE_DOCTOR: Final = "weave doctor there shows the command"
_REMOVE_FIRST: Final = "discards this host's addresses, so remove its containers first"
_FIRST_WITH_WIREGUARD: Final = "5.6"

#: Short reasons for failures which show that the other router is running.
REFUSALS: Final = {
    FailureCode.PEER_HAS_NO_PASSWORD: "it has no password, but this host has one",
    FailureCode.PEER_REQUIRES_PASSWORD: "it has a password, but this host has none",
    FailureCode.SUSPECTED_MISSING_PASSWORD: "only one of the two hosts has a password",
    FailureCode.WRONG_PASSWORD: "it has another password",
    FailureCode.SUSPECTED_WRONG_PASSWORD: "it has another password",
    FailureCode.DECRYPTION_FAILED: "it has another password",
    FailureCode.NOT_ADMITTED: "this host was revoked, or needs an invitation",
    FailureCode.PEER_NOT_ADMITTED: "it was revoked, or needs an invitation",
    FailureCode.NAME_CONFLICT: "two hosts have the same peer name",
    FailureCode.ADDRESS_CONFLICT: "both hosts claim the same addresses",
    FailureCode.PEER_MUST_REJOIN: "its addresses were taken over",
    FailureCode.RANGE_MISMATCH: "it has another --ipalloc-range",
    FailureCode.SEED_MISMATCH: "it belongs to another mesh",
}

_ADVICE: Final[Mapping[FailureCode, Advice]] = {
    FailureCode.CONNECTION_REFUSED: Advice(
        "no router listens at that address",
        "# run 'weave launch --resume' there, or here if none should run there: weave forget {target}",
    ),
    FailureCode.NAME_CONFLICT: Advice(
        "two hosts have the same peer name: one is a copy of the other", "weave rejoin  # on the copy"
    ),
    FailureCode.ADDRESS_CONFLICT: Advice(
        "other hosts own addresses that containers on this host use", "weave rejoin"
    ),
    FailureCode.PEER_MUST_REJOIN: Advice(
        "that host was restored from an old backup or removed, and uses addresses that others now own",
        "# on that host: weave rejoin",
    ),
    # An invitation works for members, which have no password file, and for hosts with a password.
    **dict.fromkeys(
        (*PASSWORD_FAILURES, FailureCode.DECRYPTION_FAILED),
        Advice(
            "the hosts do not have the same password",
            "weave invite  # on a host of the encrypted mesh, then on the other: weave relaunch --join TOKEN",
        ),
    ),
    FailureCode.NOT_ADMITTED: Advice(
        "this host was revoked, or has only the password, which is not enough since a revocation",
        "# run {joining}",
    ),
    FailureCode.PEER_NOT_ADMITTED: Advice(
        "that host was revoked, or has only the password, which is not enough since a revocation",
        "# {take_back}; or run here: weave forget {target}",
    ),
    **dict.fromkeys(
        NO_ADDRESS_FAMILY,
        Advice(
            "the two hosts have no address family in common, so a third host relays their traffic",
            ADD_ADDRESS_FAMILY,
        ),
    ),
    **dict.fromkeys(
        (FailureCode.DIAL_TIMEOUT, FailureCode.TIMEOUT, FailureCode.UNREACHABLE),
        Advice(
            "the host is down, or TCP port {tcp_port} is filtered",
            "ping -c 3 {host}  # open TCP port {tcp_port} there to this host ({see_doctor}),"
            " or: weave forget {target}",
        ),
    ),
    FailureCode.LOOKUP_FAILED: Advice(
        "the name does not resolve",
        "getent hosts {host}  # correct its DNS record, or: weave forget {target}",
    ),
    FailureCode.NO_OVERLAY: Advice(
        "UDP ports {port} and {data_port} are both blocked between the hosts",
        "# open UDP ports {port} and {data_port} between the two hosts ({see_doctor})",
    ),
}


def explain_failure(failure: Failure, address: str, router: Router, listed: Sequence[str]) -> Advice | None:
    """Return advice for a connection failure, or None if there is none. listed: by `--only-networks`."""
    if failure.skew_s is not None:
        return _explain_skew(failure.skew_s, router)
    if failure.code is FailureCode.RANGE_MISMATCH:
        return Advice(
            "the hosts were launched with different --ipalloc-range",
            _advise_on_other_ring(router, failure.ranges),
        )
    if failure.is_merging:
        return Advice("the hosts belong to two meshes that are being merged", "# wait a minute")
    if failure.code is FailureCode.SEED_MISMATCH:
        sides = failure.sides
        return Advice(
            f"the hosts belong to two meshes that were started separately{_describe_sides(sides)}",
            _advise_on_smaller_mesh(sides, router) if sides else _advise_on_other_ring(router, None),
        )
    if (advice := _ADVICE.get(failure.code)) is None:
        return None
    host, port = split_host_port(address)
    values = {
        "target": _name_target(address, router),
        "host": quote_argument(host),
        "tcp_port": port if port.isdecimal() else router["Port"],
        "port": router["Port"],
        "data_port": router["Port"] + 1,
        "see_doctor": _SEE_DOCTOR,
        "joining": advise_on_joining(listed),
        "take_back": TAKE_BACK,
    }
    return Advice(advice.meaning.format(**values), advice.fix.format(**values))


def _name_target(address: str, router: Router) -> str:
    """Return the argument of `weave forget`. The report does not say which name resolves to an address."""
    hosts = {host_of(target) for target in router["Targets"] or ()}
    has_names = not all(is_ipv6(host) or host.replace(".", "").isdecimal() for host in hosts)
    if has_names and host_of(address) not in hosts:
        return "NAME (if 'weave status targets' lists its name)"
    return quote_argument(address)


def _advise_on_smaller_mesh(sides: MeshSides, router: Router) -> str:
    smaller, mesh = (sides.ours, "this mesh") if sides.is_ours_smaller else (sides.theirs, "the other mesh")
    if smaller.obstacle is MergeObstacle.OWNER_AWAY:
        return f"# start the unreachable hosts of {mesh}, or remove them from it with 'weave rmpeer'"
    if not sides.is_ours_smaller:
        return f"# on each host of {mesh}, after removing its containers: {START_OVER}"
    others = f"; repeat on each host of {mesh}" if len(router["Peers"]) > 1 else ""
    return f"{START_OVER}  # {_REMOVE_FIRST}{others}"


def _describe_sides(sides: MeshSides | None) -> str:
    if sides is None:
        return ""
    ours = _describe_side(sides.ours)
    theirs = _describe_side(sides.theirs)
    return f" and cannot be merged: this one has {ours}, and the other has {theirs}"


def _describe_side(side: MeshSide) -> str:
    if not side.addresses and side.obstacle is MergeObstacle.OWNER_AWAY:
        return "an unreachable host that may have containers"
    if not side.addresses and side.obstacle is MergeObstacle.OLDER_ROUTER:
        return "a host that runs Weave Net or a release before 0.5.0"
    return f"{format_count(side.addresses, 'address')} in use"


def _advise_on_other_ring(router: Router, ranges: tuple[str, str] | None) -> str:
    """Return the fix for two hosts that have divided the range separately.

    The host that is joining starts over. One without targets would start another mesh.
    """
    theirs, ours = [f" --force --ipalloc-range={text}" for text in ranges] if ranges else ("", "")
    if len(router["Peers"]) <= 1 and router["Targets"]:
        return f"{START_OVER}{theirs}  # {_REMOVE_FIRST}"
    return f"# on that host, after removing its containers: {START_OVER}{ours}"


def describe_skew(skew_s: float) -> str:
    """Describe a clock difference, such as `2 h ahead of`."""
    seconds = round(abs(skew_s))
    if seconds > CLOCK_SKEW_LIMIT_S:
        seconds = round(seconds / 60) * 60  # so that 7199 s is 2 h, not 119 min
    return f"{describe_duration(seconds)} {'ahead of' if skew_s > 0 else 'behind'}"


def _explain_skew(skew_s: int, router: Router) -> Advice:
    """Explain a clock skew, and on which host to fix it.

    Each side sees only a difference, so the majority decides which clock is wrong.
    """
    if len(router["Peers"]) > 1:
        return Advice(f"its clock is {describe_skew(skew_s)} the other hosts'", f"{SET_CLOCK}  # there")
    others = filter(None, (find_refusal(host).skew_s for host in router.get("RefusedHosts", ())))
    if sum(abs(other - skew_s) <= CLOCK_SKEW_LIMIT_S for other in others) > 1:
        return Advice(
            f"this host's clock is {describe_skew(-skew_s)} the other hosts'", f"{SET_CLOCK}  # here"
        )
    return Advice(
        f"the clocks differ: this host's is {describe_skew(-skew_s)} that host's",
        f"{SET_CLOCK}  # on the host where 'date -u' is wrong",
    )


def advise_on_ports(port: int) -> str:
    return f"# open UDP ports {port} and {port + 1} between the two hosts ({_SEE_DOCTOR})"


def advise_on_mtu(path_mtu: object = None, router: Router | None = None) -> str:
    """With the `router`, the advice is an MTU below the current one that IPv6 allows, if there is one."""
    measured = path_mtu if isinstance(path_mtu, int) else None
    if router:
        measured = find_measured_mtu(router, measured)
    mtu = measured or (guess_mtu(router) if router else MIN_IPV6_MTU)
    if mtu is None:
        return "# find what drops large packets between the hosts; 'weave doctor' there may name an MTU"
    remark = "" if measured else "or less, "
    if router and "Mtu" in router and router["Mtu"]["HasIpv6"]:
        if mtu < MIN_IPV6_MTU and (router["Mtu"]["Value"] <= MIN_IPV6_MTU or list_black_holes(router)):
            return "# let IP fragments pass between the hosts, or widen the path: IPv6 needs an MTU of 1280"
        mtu, remark = max(mtu, MIN_IPV6_MTU), ""
    return f"WEAVE_MTU={mtu} weave relaunch  # {remark}on all hosts, then restart their containers"


def advise_on_wireguard(kernel_release: str) -> str:
    is_old = is_older(kernel_release, _FIRST_WITH_WIREGUARD)
    kernel = f"Linux {_FIRST_WITH_WIREGUARD} or newer" if is_old else "a kernel with CONFIG_WIREGUARD"
    return (
        "modprobe wireguard && weave relaunch --recreate router"
        f"  # for the next boot, list it in {MODULES_FILE}; without that module, use {kernel}"
    )


def advise_on_slowdown(fallback: OverlayFallback, router: Router) -> str:
    data_port = router["Port"] + 1
    match fallback["Code"]:
        case FallbackCode.NO_WIREGUARD:
            return advise_on_wireguard(os.uname().release)
        case FallbackCode.PORT_MISMATCH:
            return f"# on that host: weave relaunch --force --port={router['Port']}"
        case FallbackCode.BLACK_HOLE:
            return advise_on_mtu(router=router)
    return f"# open UDP port {fallback.get('Port', data_port)} between the two hosts ({_SEE_DOCTOR})"


def advise_on_refused_change(user: int | None, socket: str | None) -> str:
    """Say how to let a refused client change the router. `socket` is the control socket on the host."""
    allowed = TcpChanges.ANYONE if user else TcpChanges.ROOT
    launch = f"run 'WEAVE_HTTP_CHANGES={allowed} weave relaunch'"
    if socket is None:
        return f"To allow it, {launch}."
    return f"To allow it, let it use {socket} as root, or {launch}."
