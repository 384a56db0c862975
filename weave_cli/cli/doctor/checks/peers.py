"""Checks of other hosts: clock skew, and unique peer names and nicknames."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.base.connection_failures import CLOCK_SKEW_LIMIT_S
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import decide
from weave_cli.base.plurals import format_count
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.diagnosis.advice import describe_skew
from weave_cli.diagnosis.decisions import advise_on_clock
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.router_api.report.reports import Report

#: Smaller differences are harmless, and the measurement includes the round trip.
_MAX_HARMLESS_SKEW_S: Final = 5.0


def check_clocks(peers: Iterable[PeerFacts], report: Report | None = None) -> Iterator[Finding]:
    silent = {peer["Name"] for peer in report["Router"].get("SilentPeers", ())} if report else set()
    peers = list(peers)
    skews = [peer.skew_s for peer in peers if peer.skew_s is not None]
    others_agree = len(skews) > 1 and max(skews) - min(skews) <= _MAX_HARMLESS_SKEW_S
    is_ours_wrong = others_agree and min(map(abs, skews)) > _MAX_HARMLESS_SKEW_S
    if is_ours_wrong:
        message = f"this host's clock is {describe_skew(-skews[0])} those of {len(skews)} other hosts"
        yield _report_skew(message, skews[0], "Here")
    for peer in peers:
        if peer.skew_s is None:
            reason = (
                "it does not respond"
                if peer.name in silent
                else "its router did not respond (it may be busy, or run Weave Net)"
            )
            yield note("clocks.skew", f"the clock of {peer.nickname} was not checked: {reason}")
        elif abs(peer.skew_s) <= _MAX_HARMLESS_SKEW_S:
            yield ok("clocks.skew", f"the clock of {peer.nickname} is in sync")
        elif not is_ours_wrong:
            message = f"the clock of {peer.nickname} is {describe_skew(peer.skew_s)} ours"
            yield _report_skew(message, peer.skew_s, "On the host whose clock is wrong")


def _report_skew(message: str, skew_s: float, where: str) -> Finding:
    verdict = failure if abs(skew_s) > CLOCK_SKEW_LIMIT_S else warning
    why = f"DNS names expire too early or too late, and above {CLOCK_SKEW_LIMIT_S} s hosts refuse to connect"
    return verdict("clocks.skew", message, why=why, fix=advise_on_clock(where))


def check_names(context: CheckContext) -> Iterator[Finding]:
    if context.report is None:
        return
    router = context.report["Router"]
    owners = defaultdict(list, {router["NickName"]: [router["Name"]]})
    for peer in context.peers:
        owners[peer.nickname].append(peer.name)
    duplicates = {nickname: names for nickname, names in owners.items() if len(names) > 1}
    for nickname, names in duplicates.items():
        unique = f"{nickname}-{names[0].replace(':', '')[-4:]}"
        rename = f"weave relaunch --nickname={quote_word(unique)}"
        where = "Here" if names[0] == router["Name"] else f"On {names[0]}"
        yield warning(
            "names.nickname",
            f"{len(names)} hosts are called {nickname}: {', '.join(names)}",
            why="status, rmpeer and logs cannot tell them apart; they may be clones of one disk",
            fix=decide("Scripts that use the old nickname no longer find the host", rename, when=where),
        )
    if not duplicates:
        yield ok("names.nickname", f"{format_count(len(owners), 'host')}, no duplicate nicknames")
