"""Hands this host's addresses over during `weave reset`, or says how other hosts get them back."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError, WeaveError
from weave_cli.base.escaping import quote_word
from weave_cli.base.plan import PlannedAction
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import read_config
from weave_cli.deploy.state_files import backup_path, find_state_directory
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.owners import identify_owner
from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.lifecycle.session import Session
from weave_cli.router_api.report.ipam import Owner, find_lease, list_owners
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RESPONSE_TIMEOUT_S, STATUS_TIMEOUT_S, RouterClient
from weave_cli.store.stopped_router import find_first_addresses

#: Time for the router's last gossip to reach other hosts.
_GOSSIP_GRACE_S: Final = 0.5
#: A forced reset is also the remedy for a router that hangs.
_FORCED_TIMEOUT_S: Final = 10.0
#: While the original is off, no host can tell that this one is a copy. So the operator must.
ADVICE_FOR_COPIES: Final = (
    "On a copy of another host, first run 'weave stop-router', or the reset locks the original out."
)

_REJOIN_ORIGINAL: Final = "If this host was a copy, run 'weave rejoin' on the original when that is back."
_TAKEOVER_COST: Final = (
    "If this host is a copy, taking its addresses over would duplicate those of the original."
)


class Handover:
    """Hands this host's addresses over. Other steps run while the gossip spreads."""

    def __init__(self, session: Session, *, force: bool) -> None:
        timeout_s = _FORCED_TIMEOUT_S if force else RESPONSE_TIMEOUT_S
        self._router = RouterClient(session.settings.http_address, timeout_s=timeout_s)
        self._gossip_ends_at = 0.0

    def leave(self, session: Session) -> None:
        session.reporter.progress("handing addresses over")
        try:
            report = self._router.read_report()
            self._router.leave()
        except RouterError as error:
            _warn(session, f"WARNING: addresses were not handed over to other hosts: {error.message}")
            return
        if _is_connected(report):
            self._gossip_ends_at = read_steady() + _GOSSIP_GRACE_S
            if _find_own_share(report):
                advice = f"\n{_REJOIN_ORIGINAL}" if may_be_copy(session) else ""
                session.reporter.notice(f"Handed this host's addresses over to other hosts.{advice}")
        else:
            _warn_if_missed(session, report, "were")

    def wait_for_gossip(self, session: Session) -> None:
        session.host.sleep(max(0.0, self._gossip_ends_at - read_steady()))

    def list_actions(self, session: Session) -> Iterator[PlannedAction]:
        try:
            report = self._router.read_report()
        except RouterError as error:
            _warn(session, f"WARNING: addresses would not be handed over to other hosts: {error.message}")
            return
        if not _is_connected(report):
            _warn_if_missed(session, report, "would be")
        elif owner := _find_own_share(report):
            yield PlannedAction(act="hand over", kind=f"{owner.size} addresses", name="to another host")


def may_be_copy(session: Session) -> bool:
    """Return whether this host lacks an address with which it first ran, as a copy of its disk would."""
    # A running router locks its database.
    for directory in (find_state_directory(session.client, session.settings), backup_path()):
        if (first := find_first_addresses(directory)) is not None:
            with suppress(ValueError):
                return not all(map(is_own_address, first))
    return False


def may_have_peers(session: Session) -> bool:
    """Return whether the running router knows other hosts, or cannot say."""
    router = RouterClient(session.settings.http_address, timeout_s=STATUS_TIMEOUT_S)
    try:
        return bool(list_hosts(router.read_report()))
    except RouterError:
        return True


def warn_about_stopped_router(session: Session) -> None:
    _warn(session, "The router is not running, so this host's addresses were not handed over to other hosts.")


def _is_connected(report: Report) -> bool:
    return any(host.is_in_mesh and not host.is_silent for host in list_hosts(report))


def _find_own_share(report: Report) -> Owner | None:
    """This host's part of the range; None if it has none, or if it is a copy or was taken over."""
    ipam = report.get("IPAM")
    if ipam is None or "Refusal" in ipam:
        return None
    name = report["Router"]["Name"]
    return next((owner for owner in list_owners(ipam, name) if owner.name == name and owner.size), None)


def _warn_if_missed(session: Session, report: Report, verb: str) -> None:
    """Print the fix if hosts that are not connected would wait for this one."""
    owner = _find_own_share(report)
    if owner is None or not list_hosts(report):
        return
    is_removed_by_lease = find_lease(report["IPAM"], owner.name) is not None
    if not is_removed_by_lease:
        argument = identify_owner(owner, list_owners(report["IPAM"], owner.name))
        session.reporter.notice(
            f"No other host is connected, so this host's addresses {verb} left behind.\n"
            + _advise(session, f"run 'weave rmpeer {argument}' on one of the other hosts."),
            NoticeCode.NOT_HANDED_OVER,
        )


def _warn(session: Session, reason: str) -> None:
    """Print the fix without the router's help, which alone knows whether there are other hosts."""
    fix = f"if the mesh has other hosts, run 'weave rmpeer {_read_nickname()}' on one of them."
    session.reporter.notice(f"{reason}\n{_advise(session, fix)}", NoticeCode.NOT_HANDED_OVER)


def _advise(session: Session, fix: str) -> str:
    return f"{_TAKEOVER_COST} Otherwise, {fix}" if may_be_copy(session) else fix[0].upper() + fix[1:]


def _read_nickname() -> str:
    nickname = None
    with suppress(WeaveError):  # a reset is also the remedy for a damaged configuration
        config = read_config()
        nickname = config.get("router", flags.NICKNAME) if config else None
    return quote_word(nickname or socket.gethostname())
