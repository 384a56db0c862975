"""Explains what is wrong with a connection to another host, and how to fix it."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final, NamedTuple

from weave_cli.base.connection_failures import (
    CLOCK_SKEW_LIMIT_S,
    MIN_RELEASE,
    PASSWORD_FAILURES,
    Failure,
    FailureCode,
    MergeObstacle,
    MeshSide,
    MeshSides,
)
from weave_cli.base.constants import MODULES_FILE
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.durations import describe_duration
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import MODULE_COST, Fix, Safe, advise, decide, paste
from weave_cli.base.host_port import host_of, split_host_port
from weave_cli.base.plurals import format_count
from weave_cli.base.settings import is_older
from weave_cli.diagnosis.connections import find_refusal
from weave_cli.diagnosis.decisions import (
    advise_on_admission,
    advise_on_clock,
    advise_on_fixed_mtu,
    advise_on_lost_host,
    advise_on_rejoin,
    advise_on_starting_over,
)
from weave_cli.diagnosis.lower_mtu import find_measured_mtu, guess_mtu, list_black_holes
from weave_cli.diagnosis.reinstalled_hosts import advise_on_reinstallation
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.net.join_advice import RESET_COST, TAKE_BACK, advise_on_joining
from weave_cli.router_api.report.mesh import FallbackCode, OverlayFallback, Router


class Advice(NamedTuple):
    """What an error means, and how to fix it."""

    meaning: str
    fix: Fix


NO_ADDRESS_FAMILY: Final = (FailureCode.NO_IPV4, FailureCode.NO_IPV6)
ADD_ADDRESS_FAMILY: Final = advise("give one of the two hosts an address of the other family")
_SEE_DOCTOR: Final = "weave doctor there shows the command"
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
    FailureCode.UNKNOWN_ADDRESS: "without encryption, it does not admit this host's public address",
    FailureCode.OLD_RELEASE: f"it runs a release before {MIN_RELEASE}",
    FailureCode.NAME_CONFLICT: "two hosts have the same peer name",
    FailureCode.ADDRESS_CONFLICT: "both hosts claim the same addresses",
    FailureCode.PEER_MUST_REJOIN: "its addresses were taken over",
    FailureCode.RANGE_MISMATCH: "it has another --ipalloc-range",
    FailureCode.SEED_MISMATCH: "it belongs to another mesh",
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
        return Advice("the hosts belong to two meshes that are being merged", advise("wait a minute"))
    if failure.code is FailureCode.SEED_MISMATCH:
        sides = failure.sides
        return Advice(
            f"the hosts belong to two meshes that were started separately{_describe_sides(sides)}",
            _advise_on_smaller_mesh(sides, router) if sides else _advise_on_other_ring(router, None),
        )
    return _explain_refusal(failure.code, address, router, listed) or _explain_silence(
        failure.code, address, router
    )


def _explain_refusal(code: FailureCode, address: str, router: Router, listed: Sequence[str]) -> Advice | None:
    """Explain a failure which shows that the other router is running."""
    if code in (*PASSWORD_FAILURES, FailureCode.DECRYPTION_FAILED):
        return Advice("the hosts do not have the same password", _advise_on_password(address, router))
    match code:
        case FailureCode.UNKNOWN_ADDRESS:
            return Advice(
                "without encryption, a host admits only private addresses and the hosts that it knows",
                advise_on_admission(),
            )
        case FailureCode.OLD_RELEASE:
            return Advice(
                f"this version connects only to weave {MIN_RELEASE} and later, and to Weave Net",
                advise("install this version on that host, and run 'weave relaunch' there"),
            )
        case FailureCode.NAME_CONFLICT:
            meaning = "two hosts have the same peer name: one is a copy of the other"
            return Advice(meaning, advise_on_rejoin("On the copy"))
        case FailureCode.ADDRESS_CONFLICT:
            return Advice("other hosts own addresses that containers on this host use", advise_on_rejoin())
        case FailureCode.PEER_MUST_REJOIN:
            return Advice(
                "that host was restored from an old backup or removed, and uses the addresses of others",
                advise_on_rejoin("On that host"),
            )
        case FailureCode.NOT_ADMITTED:
            return Advice(
                "this host was revoked, or has only the password, which is not enough since a revocation",
                advise(f"{RESET_COST} To join again, run {advise_on_joining(listed)}."),
            )
        case FailureCode.PEER_NOT_ADMITTED:
            return Advice(
                "that host was revoked, or has only the password, which is not enough since a revocation",
                advise(TAKE_BACK) + _advise_on_forgetting(address, router),
            )
    return None


def _advise_on_password(address: str, router: Router) -> Fix:
    if replace := advise_on_reinstallation(address, router, is_launched=True):
        return replace
    # An invitation works for members, which have no password file, and for hosts with a password.
    invite = advise("Run 'weave invite' on a host of the encrypted mesh.")
    cost = "Joining replaces the other host's password"
    join = invite + decide(cost, "weave relaunch --join TOKEN", when="On the other host")
    if len(router.get("Members", ())) == 1 and not router["Targets"]:
        remark = "If this host was reinstalled, follow 'weave doctor' on the other one. Otherwise:"
        return advise(remark) + join
    return join


def _explain_silence(code: FailureCode, address: str, router: Router) -> Advice | None:
    """Explain a failure to reach the other router."""
    host, port = split_host_port(address)
    forget = _advise_on_forgetting(address, router)
    match code:
        case FailureCode.CONNECTION_REFUSED:
            start = advise("Run 'weave status' there, which says how to start it.")
            replace = advise_on_reinstallation(address, router, is_launched=False)
            return Advice("no router listens at that address", start + (replace or forget))
        case FailureCode.NO_IPV4 | FailureCode.NO_IPV6:
            meaning = "the two hosts have no address family in common, so a third host relays their traffic"
            return Advice(meaning, ADD_ADDRESS_FAMILY)
        case FailureCode.DIAL_TIMEOUT | FailureCode.TIMEOUT | FailureCode.UNREACHABLE:
            tcp_port = f"TCP port {port if port.isdecimal() else router['Port']}"
            remedy = paste(Safe.PING, host) + advise(f"Open {tcp_port} there to this host ({_SEE_DOCTOR}).")
            return Advice(f"the host is down, or {tcp_port} is filtered", remedy + forget)
        case FailureCode.LOOKUP_FAILED:
            remedy = paste(Safe.LOOK_UP, host) + advise("Correct its DNS record.")
            return Advice("the name does not resolve", remedy + forget)
        case FailureCode.NO_OVERLAY:
            meaning = (
                f"UDP ports {router['Port']} and {router['Port'] + 1} are both blocked between the hosts"
            )
            return Advice(meaning, advise_on_ports(router["Port"]))
    return None


def _advise_on_forgetting(address: str, router: Router) -> Fix:
    """The report does not say which name resolves to an address."""
    hosts = {host_of(target) for target in router["Targets"] or ()}
    has_names = not all(is_ipv6(host) or host.replace(".", "").isdecimal() for host in hosts)
    cost = "Or this host can stop dialling it for good"
    if has_names and host_of(address) not in hosts:
        return decide(cost, "weave forget NAME", when="With the name that 'weave status targets' lists")
    return decide(cost, f"weave forget {quote_argument(address)}", when="For that")


def _advise_on_smaller_mesh(sides: MeshSides, router: Router) -> Fix:
    smaller, mesh = (sides.ours, "this mesh") if sides.is_ours_smaller else (sides.theirs, "the other mesh")
    if smaller.obstacle is MergeObstacle.OWNER_AWAY:
        removal = advise_on_lost_host("weave rmpeer HOST")
        return advise(f"Start the unreachable hosts of {mesh}.") + removal
    is_alone = sides.is_ours_smaller and len(router["Peers"]) <= 1
    return advise_on_starting_over(when="On this host" if is_alone else f"On each host of {mesh}")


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
        return "a host that runs Weave Net"
    return f"{format_count(side.addresses, 'address')} in use"


def _advise_on_other_ring(router: Router, ranges: tuple[str, str] | None) -> Fix:
    """Return the fix for two hosts that have divided the range separately.

    The host that is joining starts over. One without targets would start another mesh.
    """
    theirs, ours = [f" --force --ipalloc-range={text}" for text in ranges] if ranges else ("", "")
    if len(router["Peers"]) <= 1 and router["Targets"]:
        return advise_on_starting_over(theirs, when="On this host")
    return advise_on_starting_over(ours, when="On that host")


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
        return Advice(
            f"its clock is {describe_skew(skew_s)} the other hosts'", advise_on_clock("On that host")
        )
    others = filter(None, (find_refusal(host).skew_s for host in router.get("RefusedHosts", ())))
    if sum(abs(other - skew_s) <= CLOCK_SKEW_LIMIT_S for other in others) > 1:
        return Advice(
            f"this host's clock is {describe_skew(-skew_s)} the other hosts'", advise_on_clock("On this host")
        )
    return Advice(
        f"the clocks differ: this host's is {describe_skew(-skew_s)} that host's",
        advise_on_clock("On the host where 'date -u' is wrong"),
    )


def advise_on_ports(port: int, udp_source: str = "") -> Fix:
    """udp_source: the other host's second address, from which its packets are known to arrive."""
    if udp_source:
        return advise(
            f"open UDP port {port} between this host and {udp_source}, from which that host sends UDP"
        )
    return advise(f"open UDP ports {port} and {port + 1} between the two hosts ({_SEE_DOCTOR})")


def advise_on_mtu(path_mtu: object = None, router: Router | None = None) -> Fix:
    """With the `router`, the advice is an MTU below the current one that IPv6 allows, if there is one."""
    measured = path_mtu if isinstance(path_mtu, int) else None
    if router:
        measured = find_measured_mtu(router, measured)
    mtu = measured or (guess_mtu(router) if router else MIN_IPV6_MTU)
    if mtu is None:
        return advise("find what drops large packets between the hosts; 'weave doctor' there may name an MTU")
    remark = "" if measured else "if large packets are still lost, try less"
    if router and "Mtu" in router and router["Mtu"]["HasIpv6"]:
        if mtu < MIN_IPV6_MTU and (router["Mtu"]["Value"] <= MIN_IPV6_MTU or list_black_holes(router)):
            return advise(
                "let IP fragments pass between the hosts, or widen the path: IPv6 needs an MTU of 1280"
            )
        mtu, remark = max(mtu, MIN_IPV6_MTU), ""
    return advise_on_fixed_mtu(mtu) + advise(remark)


def advise_on_wireguard(kernel_release: str) -> Fix:
    is_old = is_older(kernel_release, _FIRST_WITH_WIREGUARD)
    kernel = f"Linux {_FIRST_WITH_WIREGUARD} or newer" if is_old else "a kernel with CONFIG_WIREGUARD"
    loading = decide(MODULE_COST, "modprobe wireguard && weave relaunch --recreate router")
    return loading + advise(
        f"for the next boot, list it in {MODULES_FILE}; without that module, use {kernel}"
    )


def advise_on_slowdown(fallback: OverlayFallback, router: Router) -> Fix:
    data_port = router["Port"] + 1
    match fallback["Code"]:
        case FallbackCode.NO_WIREGUARD:
            return advise_on_wireguard(os.uname().release)
        case FallbackCode.PORT_MISMATCH:
            cost = "The hosts that dial it must then use the new port"
            return decide(cost, f"weave relaunch --force --port={router['Port']}", when="On that host")
        case FallbackCode.BLACK_HOLE:
            return advise_on_mtu(router=router)
        case FallbackCode.NO_HEARTBEATS:
            port = fallback.get("Port", data_port)
            return advise(f"open UDP port {port} between the two hosts ({_SEE_DOCTOR})")
    return paste(Safe.ROUTER_LOG)


def advise_on_refused_change(user: int | None, socket: str | None) -> str:
    """Say how to let a refused client change the router. `socket` is the control socket on the host."""
    allowed = TcpChanges.ANYONE if user else TcpChanges.ROOT
    launch = f"run 'WEAVE_HTTP_CHANGES={allowed} weave relaunch'"
    clients = "any client that reaches the port" if user else "any local process of root"
    over_tcp = f"To let {clients} change the router, {launch}."
    return over_tcp if socket is None else f"To allow it, let it use {socket} as root. {over_tcp}"
