"""Other hosts: whether their clocks agree with ours, and whether nicknames are unique."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from weave_cli.contracts.reports import Report
from weave_cli.doctor.facts.circumstances import Circumstances
from weave_cli.doctor.facts.peers import PeerFacts
from weave_cli.doctor.findings import Finding, failure, note, ok, warning

#: With a larger difference, peers refuse each other's DNS entries and connections.
_REFUSED_S: Final = 900.0
#: Smaller differences do no harm, and the measurement includes the round trip.
_NOTICED_S: Final = 5.0


def check_clocks(peers: Iterable[PeerFacts], report: Report | None = None) -> Iterator[Finding]:
    silent = {one["Name"] for one in report["Router"].get("SilentPeers", ())} if report else set()
    for one in peers:
        if one.skew_s is None:
            reason = (
                "it does not respond"
                if one.name in silent
                else "its router did not answer (it may be busy, or Weave Net's)"
            )
            yield note("clocks.skew", f"the clock of {one.nickname} was not checked: {reason}")
            continue
        direction = "ahead" if one.skew_s > 0 else "behind"
        seen = f"the clock of {one.nickname} is {abs(one.skew_s):.0f} s {direction}"
        why = f"from {_REFUSED_S:.0f} s on, hosts refuse each other; before, names live too long or too short"
        mend = "chronyc makestep, or timedatectl set-ntp true (on the host whose clock is wrong)"
        if abs(one.skew_s) > _REFUSED_S:
            yield failure("clocks.skew", seen, why=why, mend=mend)
        elif abs(one.skew_s) > _NOTICED_S:
            yield warning("clocks.skew", seen, why=why, mend=mend)
        else:
            yield ok("clocks.skew", f"the clock of {one.nickname} agrees with ours")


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
