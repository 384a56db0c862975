"""Finds out whether an encrypted mesh admits the router that a launch has started."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from contextlib import suppress
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from weave_cli.base.clock import poll, read_steady
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import RouterError, WeaveError
from weave_cli.base.escaping import quote_argument
from weave_cli.base.peer_names import format_peer_name
from weave_cli.base.reporter import Reporter
from weave_cli.diagnosis.connections import find_failure, find_live_connections, find_peer, find_refusal
from weave_cli.host.system.identity import derive_peer_name
from weave_cli.lifecycle.membership.join import NO_UDP, advise_on_open_ports, find_missing, resolve
from weave_cli.net.join_advice import RESET_COST, advise_on_joining, advise_on_token
from weave_cli.router_api.sync import RouterClient

if TYPE_CHECKING:
    from weave_cli.lifecycle.membership.join_client import JoinClient

_JOIN_S: Final = 30.0
_RECONNECT_S: Final = 10.0
#: How long a launch without a token waits for its first connection attempts.
_FIRST_ATTEMPT_S: Final = 2.0
_POLL_S: Final = 0.1
_OTHER_RING: Final = {FailureCode.SEED_MISMATCH, FailureCode.RANGE_MISMATCH}


class _State(Enum):
    CONNECTED = auto()
    REVOKED = auto()
    ALONE = auto()


def wait_for_inviter(api: RouterClient, inviter: str, reporter: Reporter) -> None:
    """Wait until the router of a host that joins is connected. Raises RouterError."""
    reporter.progress(f"waiting for {inviter}")
    for _ in poll(_JOIN_S, _POLL_S):
        report = api.read_report()
        peer = resolve(inviter, 0)
        if not (reason := find_missing(report, [peer]).get(inviter)):
            return
        failures = [*map(find_failure, report["Router"]["Connections"])]
        _check_rings(api, failures)
    _check_name(failures)
    hint = "Check its TCP and UDP ports with 'weave doctor' there, then repeat this command."
    raise RouterError(
        f"cannot connect to the inviter at {inviter}: {reason}",
        hint=_advise_on_udp(peer.port, "the inviter", "this host") if reason == NO_UDP else hint,
        code=Code.JOIN_FAILED,
    )


def wait_until_dialled(api: RouterClient, inviter: str, reporter: Reporter) -> None:
    """Wait until the inviter with this peer name has connected to the router. Raises RouterError."""
    reporter.progress("waiting for the inviter to connect to the router")
    for _ in poll(_JOIN_S, _POLL_S):
        router = api.read_report()["Router"]
        connection = find_live_connections(router).get(inviter)
        if connection and connection["State"] == "established":
            return
        failures = [*map(find_refusal, router.get("RefusedHosts", ()))]
        _check_rings(api, failures)
    _check_name(failures)
    if router.get("NameConflicts"):
        raise describe_clone("a member")
    if connection:
        raise RouterError(
            f"the inviter cannot connect to this host: {NO_UDP}",
            hint=_advise_on_udp(router["Port"], "this host", "the inviter"),
            code=Code.JOIN_FAILED,
        )
    raise RouterError(
        "the inviter accepted the token, but the routers did not connect",
        hint=f"{advise_on_open_ports(router['Port'])}\nIf they are open, run 'weave doctor' on the inviter.",
        code=Code.JOIN_FAILED,
    )


def _advise_on_udp(port: int, listener: str, dialler: str) -> str:
    return (
        f"Open UDP ports {port} and {port + 1} in the firewalls of {listener} and its provider, and check"
        f" that {dialler} may send to them. Then repeat this command."
    )


def _check_rings(api: RouterClient, failures: Sequence[Failure]) -> None:
    """Raise RouterError if the mesh refuses this host because it has another ring."""
    if any(failure.code in _OTHER_RING and not failure.is_merging for failure in failures):
        raise RouterError(
            "this host has allocated addresses on its own or in another mesh, so it cannot join",
            hint=f"{RESET_COST} To join, run {advise_on_joining(_read_list(api))}.",
            code=Code.JOIN_FAILED,
        )


def _check_name(failures: Sequence[Failure]) -> None:
    """Raise RouterError if a member has this host's peer name."""
    if any(failure.code is FailureCode.NAME_CONFLICT for failure in failures):
        raise describe_clone("a member")


def describe_clone(original: str) -> RouterError:
    name = format_peer_name(derive_peer_name(os.urandom(16)))
    return RouterError(
        f"this host has the same peer name as {original}, as a clone with the same machine ID does",
        hint=f"Repeat this command with the same token and a name of its own: --name {name}",
        code=Code.JOIN_FAILED,
    )


def reconnect(api: RouterClient, inviter: JoinClient, reporter: Reporter) -> None:
    """Connect a member to the host that issued a token, if it reaches no other one.

    Raises RouterError if it was revoked, which its own files may not show yet.
    """
    state = _wait(api, _FIRST_ATTEMPT_S, retries=False)
    reason = "see 'weave status connections'"
    if state is _State.ALONE:
        try:
            api.connect([inviter.locate()], replace=False)
            state = _wait(api, _RECONNECT_S, retries=True)
        except WeaveError as error:
            state = _wait(api, 0, retries=False)
            reason = error.message
    _report(api, state, reason, reporter)


def expect_reconnection(api: RouterClient, address: str, reporter: Reporter) -> None:
    """Wait until another host dials this member, which cannot reach its inviter.

    address: this host's, from the token. Raises RouterError if it was revoked.
    """
    remedy = (
        f"run 'weave connect {quote_argument(address)}' on the inviter."
        f"\n{RESET_COST} If this host was revoked, run {advise_on_joining(_read_list(api))}."
    )
    _report(api, _wait(api, _RECONNECT_S, retries=True), remedy, reporter)


def _report(api: RouterClient, state: _State, reason: str, reporter: Reporter) -> None:
    if state is _State.REVOKED:
        hint = f"{RESET_COST} To join with this token, first run {advise_on_token(_read_list(api))}."
        raise RouterError("this host is no longer a member", hint=hint, code=Code.OTHER_NETWORK)
    if state is _State.ALONE:
        warning = f"WARNING: this host is a member, but has reached no other host: {reason}"
        reporter.notice(warning, NoticeCode.NOT_CONNECTED)


def warn_if_revoked(api: RouterClient, reporter: Reporter) -> None:
    with suppress(RouterError):
        if _wait(api, _FIRST_ATTEMPT_S, retries=False) is _State.REVOKED:
            reporter.notice(
                "WARNING: this host was revoked, or needs an invitation: the other hosts refuse it.\n"
                f"{RESET_COST} To join again, run {advise_on_joining(_read_list(api))}.",
                NoticeCode.REVOKED,
            )


def _read_list(api: RouterClient) -> Sequence[str]:
    """Return the list of `--only-networks` with which the router was launched."""
    return api.read_report().get("OnlyNetworks", ())


def _wait(api: RouterClient, limit_s: float, *, retries: bool) -> _State:
    """Wait for a connection. retries: keep waiting when all attempts have failed."""
    deadline = read_steady() + limit_s
    while (router := api.read_report()["Router"]).get("IsAdmitted", True):
        connections = router["Connections"]
        states = {entry["State"] for entry in connections}
        is_late = read_steady() >= deadline
        is_refused = any(find_failure(entry).code is FailureCode.NOT_ADMITTED for entry in connections)
        # After a refusal, a pending connection proves nothing: another revoked host ends it moments later.
        if any(map(find_peer, connections)) and ("established" in states or is_late or not is_refused):
            return _State.CONNECTED
        if is_late or (states <= {"failed"} and not retries):
            return _State.REVOKED if is_refused else _State.ALONE
        time.sleep(_POLL_S)
    return _State.REVOKED
