"""Real routers of earlier releases beside this one."""

from __future__ import annotations

import subprocess
from collections.abc import Callable

import pytest

from tests.kernel.harness.members import report
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from tests.releases import NEWEST_REFUSED, OLDEST_ACCEPTED, VERSIONS, read_git

Make = Callable[..., Router]


def start_release(router: Make, commit: str, *options: str) -> Router:
    old = router(is_forked=False)  # it imports the package from its working directory
    subprocess.run(["tar", "-x", "-C", old.state], input=read_git("archive", commit, "weave_cli"), check=True)
    old.start(*options)
    assert report(old)["Version"] == VERSIONS[commit]
    return old


def list_refusals(router: Router) -> list[tuple[str, str]]:
    peers = report(router)["Router"]["UnreachablePeers"]
    return [(peer["ErrorCode"], peer["Refusal"]) for peer in peers if peer["Refusal"]]


@pytest.mark.parametrize("dials", [True, False], ids=["upgraded host dials", "old host dials"])
def test_an_upgraded_router_refuses_an_old_one_and_both_say_why(router: Make, dials: bool) -> None:
    seeds = "--ipalloc-init=seed=7a:00:00:00:00:01,7a:00:00:00:00:02"
    old, new = start_release(router, NEWEST_REFUSED, seeds), router()
    new.start(seeds)
    caller, listener = (new, old) if dials else (old, new)
    assert caller.ask("POST", f"/connect?peer={listener.host.address}")[0] == 200
    ours = [("old-release", "the peer runs a release of weave before 0.8.0")]
    eventually(lambda: list_refusals(new) == ours, new.log)
    theirs = [("other", "it needs weave 0.8.0 or later on the other hosts")]
    eventually(lambda: list_refusals(old) == theirs, old.log)
    assert len(report(new)["Router"]["Peers"]) == 1
    status, text = new.ask("DELETE", "/peer/7a:00:00:00:00:01")
    assert status == 400 and "before 0.8.0" in text, "its containers still use its addresses"


def test_the_oldest_accepted_release_shares_the_range(router: Make) -> None:
    old, new = start_release(router, OLDEST_ACCEPTED), router()
    first = old.ask("POST", "/ip/c", timeout_s=30)
    new.start(old.host.address)
    second = new.ask("POST", "/ip/c", timeout_s=30)
    assert (first[0], second[0]) == (200, 200) and first != second
    assert len(report(new)["Router"]["Peers"]) == 2
