"""Other hosts: whether their clocks agree with ours, and whether nicknames are unique."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, failure, note, ok, warning
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.router_api.report.clock_skew import CLOCK_SKEW_LIMIT_S, SET_CLOCK, describe_skew
from weave_cli.router_api.report.reports import Report

#: Smaller differences do no harm, and the measurement includes the round trip.
_NOTICED_S: Final = 5.0


def check_clocks(peers: Iterable[PeerFacts], report: Report | None = None) -> Iterator[Finding]:
    silent = {one["Name"] for one in report["Router"].get("SilentPeers", ())} if report else set()
    peers = list(peers)
    skews = [peer.skew_s for peer in peers if peer.skew_s is not None]
    others_agree = len(skews) > 1 and max(skews) - min(skews) <= _NOTICED_S
    is_ours_wrong = others_agree and min(map(abs, skews)) > _NOTICED_S
    if is_ours_wrong:
        seen = f"this host's clock is {describe_skew(-skews[0])} those of {len(skews)} other hosts"
        yield _report_skew(seen, skews[0], "here")
    for one in peers:
        if one.skew_s is None:
            reason = (
                "it does not respond"
                if one.name in silent
                else "its router did not answer (it may be busy, or Weave Net's)"
            )
            yield note("clocks.skew", f"the clock of {one.nickname} was not checked: {reason}")
        elif abs(one.skew_s) <= _NOTICED_S:
            yield ok("clocks.skew", f"the clock of {one.nickname} agrees with ours")
        elif not is_ours_wrong:
            seen = f"the clock of {one.nickname} is {describe_skew(one.skew_s)} ours"
            yield _report_skew(seen, one.skew_s, "on the host whose clock is wrong")


def _report_skew(seen: str, skew_s: float, where: str) -> Finding:
    verdict = failure if abs(skew_s) > CLOCK_SKEW_LIMIT_S else warning
    why = f"from {CLOCK_SKEW_LIMIT_S} s on, hosts refuse each other; before, names live too long or too short"
    return verdict("clocks.skew", seen, why=why, mend=f"{SET_CLOCK} ({where})")


def check_names(around: Circumstances) -> Iterator[Finding]:
    if around.report is None:
        return
    router = around.report["Router"]
    for copy in router.get("NameConflicts", ()):
        yield failure(
            "names.copy",
            f"{copy['Copy']} is a copy of {copy['NickName']} ({copy['Original']}): both have the peer name"
            f" {copy['Name']}",
            why="addresses belong to a name, so both would give out the same ones; the copy has to wait",
            mend=f"weave rejoin (on {copy['Copy']})",
        )
    owners = defaultdict(list, {router["NickName"]: [router["Name"]]})
    for one in around.peers:
        owners[one.nickname].append(one.name)
    twins = {nickname: names for nickname, names in owners.items() if len(names) > 1}
    for nickname, names in twins.items():
        yield warning(
            "names.nickname",
            f"{len(names)} hosts are called {nickname}: {', '.join(names)}",
            why="status, rmpeer and logs cannot tell them apart; they may be clones of one disk",
            mend="hostnamectl set-hostname <another name> on one of them; then weave stop; weave launch ...",
        )
    if not twins:
        yield ok("names.nickname", f"{len(owners)} hosts, each with a name of its own")
