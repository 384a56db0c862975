"""Explains what is wrong with a connection to another host, and how to fix it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from weave_cli.base.connection_failures import CLOCK_SKEW_LIMIT_S, PASSWORD_FAILURES, Failure, FailureCode
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.durations import describe_duration
from weave_cli.base.escaping import quote_argument
from weave_cli.base.host_port import host_of
from weave_cli.router_api.report.connections import find_refusal
from weave_cli.router_api.report.reports import FallbackCode, OverlayFallback, Router


class Advice(NamedTuple):
    """What an error means, and how to fix it."""

    meaning: str
    fix: str


SET_CLOCK: Final = "timedatectl set-ntp true, or chronyc makestep"
NO_ADDRESS_FAMILY: Final = (FailureCode.NO_IPV4, FailureCode.NO_IPV6)
ADD_ADDRESS_FAMILY: Final = "give one of the two hosts an address of the other family"
_SEE_DOCTOR: Final = "weave doctor there shows the command"

_ADVICE: Final[Mapping[FailureCode, Advice]] = {
    FailureCode.CONNECTION_REFUSED: Advice(
        "no router listens at that address",
        "weave launch (there); or weave forget {address} (here), if none should run there",
    ),
    FailureCode.NAME_CONFLICT: Advice(
        "two hosts have the same peer name: one is a copy of the other", "weave rejoin (on the copy)"
    ),
    FailureCode.ADDRESS_CONFLICT: Advice(
        "other hosts own addresses that containers on this host use", "weave rejoin"
    ),
    **dict.fromkeys(
        (*PASSWORD_FAILURES, FailureCode.DECRYPTION_FAILED),
        Advice(
            "the hosts do not have the same password",
            "weave stop; weave launch --password-file ... (the same file on all hosts); or use weave invite",
        ),
    ),
    FailureCode.NOT_ADMITTED: Advice(
        "this host was revoked, or has only the password, which is not enough since a revocation",
        "weave invite (on a member); weave reset (here), then the printed command",
    ),
    FailureCode.PEER_NOT_ADMITTED: Advice(
        "that host was revoked, or has only the password, which is not enough since a revocation",
        "weave forget {address}; or weave invite, and run the printed command there",
    ),
    FailureCode.RANGE_MISMATCH: Advice(
        "the hosts were launched with different --ipalloc-range",
        "weave reset; weave launch (on the host with the wrong range)",
    ),
    FailureCode.SEED_MISMATCH: Advice(
        "the hosts belong to two meshes that were started separately",
        "weave reset; weave launch (on one side)",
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
            "the host is down, or TCP port {port} is filtered",
            "ping {host}; open TCP port {port} there ({see_doctor}); or weave forget {address}",
        ),
    ),
    FailureCode.LOOKUP_FAILED: Advice(
        "the name does not resolve", "weave forget {address}; weave connect <address>"
    ),
    FailureCode.NO_OVERLAY: Advice(
        "UDP ports {port} and {data_port} are both blocked between the hosts",
        "open UDP ports {port} and {data_port} on both hosts ({see_doctor})",
    ),
}


def explain_failure(failure: Failure, address: str, router: Router) -> Advice | None:
    """Return advice for a connection failure, or None if there is none."""
    if failure.skew_s is not None:
        return _explain_skew(failure.skew_s, router)
    if (advice := _ADVICE.get(failure.code)) is None:
        return None
    values = {
        "address": quote_argument(address),
        "host": quote_argument(host_of(address)),
        "port": router["Port"],
        "data_port": router["Port"] + 1,
        "see_doctor": _SEE_DOCTOR,
    }
    return Advice(advice.meaning.format(**values), advice.fix.format(**values))


def describe_skew(skew_s: float) -> str:
    """Describe a clock difference, such as `2 h ahead of`."""
    seconds = round(abs(skew_s))
    if seconds > CLOCK_SKEW_LIMIT_S:
        seconds = round(seconds / 60) * 60  # so that 7199 s is 2 h, not 119 min
    return f"{describe_duration(seconds)} {'ahead of' if skew_s > 0 else 'behind'}"


def _explain_skew(skew_s: int, router: Router) -> Advice:
    """Each side sees only a difference, so the majority decides which clock is wrong."""
    if len(router["Peers"]) > 1:
        return Advice(f"its clock is {describe_skew(skew_s)} the other hosts'", f"{SET_CLOCK} (there)")
    others = filter(None, (find_refusal(host).skew_s for host in router.get("RefusedHosts", ())))
    if sum(abs(other - skew_s) <= CLOCK_SKEW_LIMIT_S for other in others) > 1:
        return Advice(
            f"this host's clock is {describe_skew(-skew_s)} the other hosts'", f"{SET_CLOCK} (here)"
        )
    return Advice(
        f"the clocks differ: this host's is {describe_skew(-skew_s)} that host's",
        f"compare 'date -u' on both hosts; {SET_CLOCK} (where it is wrong)",
    )


def advise_on_ports(port: int) -> str:
    return f"open UDP ports {port} and {port + 1} on both hosts ({_SEE_DOCTOR})"


def advise_on_mtu(path_mtu: object = None) -> str:
    mtu = path_mtu if isinstance(path_mtu, int) else "<less>"
    return f"weave stop; WEAVE_MTU={mtu} weave launch ... (on all hosts); then restart containers"


def advise_on_slowdown(fallback: OverlayFallback, data_port: int) -> str:
    match fallback["Code"]:
        case FallbackCode.NO_WIREGUARD:
            return "modprobe wireguard; weave stop; weave launch ... (or use Linux 5.6 or newer)"
        case FallbackCode.PORT_MISMATCH:
            return "--port (the same on all hosts)"
        case FallbackCode.BLACK_HOLE:
            return advise_on_mtu()
    return f"open UDP port {fallback.get('Port', data_port)} on both hosts ({_SEE_DOCTOR})"


def advise_on_refused_change(user: int | None, socket: str | None) -> str:
    """Say how to let a refused client change the router. `socket` is the control socket on the host."""
    allowed = TcpChanges.ANYONE if user else TcpChanges.ROOT
    launch = f"launch the router with WEAVE_HTTP_CHANGES={allowed}"
    if socket is None:
        return f"To allow it, {launch}."
    return f"To allow it, let it use {socket} as root, or {launch}."
