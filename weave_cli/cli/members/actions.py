"""Creates, lists and removes invitations, and revokes members."""

from __future__ import annotations

import re
import sys
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.plan import PlannedAction
from weave_cli.base.plurals import format_count
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.output_options import get_output, print_dry_run
from weave_cli.cli.members.sole_services import report_sole_services
from weave_cli.cli.output.console import format_list
from weave_cli.diagnosis.members import format_time
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.net.join_advice import TAKE_BACK
from weave_cli.net.only_networks import format_option
from weave_cli.router_api import members
from weave_cli.router_api.error_reasons import RequestRefusedError
from weave_cli.router_api.members import RevocationPlan

_HOUR_S: Final = 3600
_RECLAIM_S: Final = 15.0
_POLL_S: Final = 0.2
_ID: Final = re.compile("[0-9a-f]{12}")


def remove_invitations(*, ids: tuple[str, ...]) -> None:
    if not all(map(_ID.fullmatch, ids)):  # it is not shown, because it may be a token
        raise UsageError("not the ID of an invitation", hint="'weave invite ls' lists the IDs.")
    refusals = []
    for call in map(members.remove_invitation, ids):
        try:
            call_router(lambda api: api.send(call), read_settings())  # noqa: B023  (called at once)
        except RequestRefusedError as error:  # one that has expired must not keep the others valid
            refusals.append(error)
    if refusals:
        raise refusals[0]


def create_invitation(
    settings: Settings, uses: int, lifetime_s: int, addresses: tuple[str, ...], dial: str, *, is_quiet: bool
) -> None:
    members.check_dial_options(dial, uses, addresses)
    listed = read_report(settings).get("OnlyNetworks", ())
    call = members.invite(uses=uses, lifetime_s=lifetime_s, addresses=addresses, dial=dial)
    invitation = call_router(lambda api: api.send(call), settings)
    size, unit = next(
        pair for pair in ((_HOUR_S, "hour"), (60, "minute"), (1, "second")) if not lifetime_s % pair[0]
    )
    limit = format_option(listed) if listed else ""
    # No comment follows the command, because it would swallow any option that the user appends.
    command = f"weave launch --join {invitation['token']} {'' if dial else limit}".rstrip()
    _emit([invitation], f"{invitation['token'] if is_quiet else command}\n")
    output = get_output()
    if not is_quiet:
        output.notice(
            f"The token is valid for {_count(uses, 'host')}, for {_count(lifetime_s // size, unit)}."
        )
    if limit and (dial or is_quiet or output.is_json):
        output.notice(f"The new host will accept all networks. To limit it like this one, add: {limit}")


def _emit(invitations: list[members.InvitationData], text: str) -> None:
    get_output().emit("Invitations", {"invitations": invitations}, text=text)


def _count(number: int, noun: str) -> str:
    return f"one {noun}" if number == 1 else format_count(number, noun)


def list_invitations() -> None:
    rows = call_router(lambda api: api.send(members.list_invitations()), read_settings())
    headings = ["ID", "USES LEFT", "EXPIRES"]
    cells = [[row["id"], f"{row['usesLeft']}/{row['uses']}", format_time(row["expires"])] for row in rows]
    if any(row.get("dial") for row in rows):
        headings.append("DIALS")
        cells = [[*line, row.get("dial") or "-"] for line, row in zip(cells, rows, strict=True)]
    _emit(rows, format_list(headings, cells))


def revoke(*, host: str, force: bool, dry_run: bool) -> None:
    settings = read_settings()
    output = get_output()
    report = None
    with suppress(RouterError):  # it is only for a notice, and must not prevent a revocation
        report = read_report(settings)
    plan = call_router(lambda api: api.send(members.revoke(host, force=force, dry_run=dry_run)), settings)
    cut_off = ", ".join(plan["cutOff"])
    if not (dry_run or plan["isDone"]):
        raise RouterError(
            f"this would also cut off {cut_off}: Weave Net cannot get the new secret",
            hint="Replace it with weave there first, or use --force.",
            code=Code.HOSTS_CUT_OFF,
        )
    if report:
        report_sole_services(report, [plan["peer"]], is_dry_run=dry_run)
    for successor in plan.get("successors", ()):
        output.notice(f"That host has joined again as {successor}, and stays a member.", NoticeCode.NOTE)
    if plan["invited"]:
        output.notice(
            f"Invited by {plan['host']}, and still members: {', '.join(plan['invited'])}.", NoticeCode.NOTE
        )
    if unreached := plan["unreached"]:
        output.notice(
            f"Not reachable from here: {', '.join(unreached)}.\n"
            f"Each keeps trusting {plan['host']} until it connects to a member that knows of the revocation.",
            NoticeCode.NOTE,
        )
    if dry_run:
        _print_plan(plan)
        return
    if locked_out := plan["lockedOut"]:
        output.notice(
            f"Stopped ephemeral hosts that are also locked out: {', '.join(locked_out)}.\n{TAKE_BACK}",
            NoticeCode.CUT_OFF,
        )
    if cut_off:
        output.notice(f"Cut off until upgraded and invited: {cut_off}.", NoticeCode.CUT_OFF)
    is_reclaimed = _wait_until_reclaimed(settings, plan)
    result = f"Revoked {escape_line(plan['host'])}, and replaced the mesh's secret."
    if sys.stdout.isatty():
        output.show(result)
    elif plan["host"] != host:
        output.notice(result, NoticeCode.NOTE)
    if not is_reclaimed:
        awaited = ", ".join([*plan["awaited"], *plan["cutOff"]]) or "the other hosts"
        output.notice(
            f"The addresses of {plan['host']} are reclaimed once {awaited} can be reached.\n"
            "Taking them over earlier duplicates those that its containers still use.\n"
            f"If those hosts never return, run on one host: weave rmpeer {plan['peer']}",
            NoticeCode.NOTE,
        )


def _print_plan(plan: RevocationPlan) -> None:
    actions = [PlannedAction("revoke", "host", plan["host"]), PlannedAction("replace", "secret", "network")]
    if plan["peer"]:
        actions.append(PlannedAction("reclaim", "addresses", plan["peer"]))
    actions += (PlannedAction("cut off", "host", name, "(needs --force)") for name in plan["cutOff"])
    actions += (
        PlannedAction("revoke", "host", name, "(ephemeral and stopped)") for name in plan.get("lockedOut", ())
    )
    print_dry_run(actions)


def _wait_until_reclaimed(settings: Settings, plan: RevocationPlan) -> bool:
    for _ in poll(_RECLAIM_S, _POLL_S):
        report = read_report(settings)
        entries = (report["IPAM"]["Entries"] or ()) if "IPAM" in report else ()
        owners = {entry["Peer"] for entry in entries}
        if plan["peer"] not in owners:
            return True
        if plan["awaited"]:
            break
    return False
