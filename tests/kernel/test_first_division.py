"""Real routers that have been connected never divide the range separately."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.kernel.members import invite, join, list_owners, redeem, report, start, wait_for_mesh
from tests.kernel.passwords import PASSWORD, password_option
from tests.kernel.programs import eventually
from tests.kernel.routers import Router
from weave_cli.lifecycle.membership import join_client

Make = Callable[[], Router]


@pytest.fixture
def founder(router: Make, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Router:
    monkeypatch.setattr(join_client, "RUN_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(join_client, "_SEED_FILE", str(tmp_path / "join.json"))
    first = router()
    first.start(password_option(first, PASSWORD))
    return first


def allocate(router: Router) -> str:
    status, address = router.ask("POST", "/ip/c", timeout_s=30)
    assert status == 200, router.log()
    return address


def join_and_share(router: Router, founder: Router) -> None:
    join(router, founder)
    eventually(lambda: report(router)["IPAM"]["Entries"] and len(list_owners(router)) == 2, router.log)


def test_founder_returns_cut_off_before_the_first_container(founder: Router, router: Make) -> None:
    two, three = router(), router()
    join_and_share(two, founder)
    join(three, founder)
    wait_for_mesh(founder, two, three)
    founder.stop()
    founder.host.cut()
    start(founder)
    assert len({allocate(here) for here in (founder, two, three)}) == 3


def test_founder_is_reset_before_the_first_container(founder: Router, router: Make) -> None:
    two = router()
    join_and_share(two, founder)
    assert founder.ask("DELETE", "/peer")[0] == 204
    founder.stop()
    eventually(lambda: list_owners(two) == {"host2"}, two.log)
    assert allocate(two) == "10.32.0.1/12"


def test_member_without_targets_does_not_divide_alone(founder: Router, router: Make) -> None:
    two = router()
    redeem(two, invite(founder))
    start(two, "--no-discovery")
    assert allocate(founder) == "10.32.0.1/12", "an invited host that never connected does not block it"
    assert two.ask("POST", "/ip/c", timeout_s=1) == (0, "")
    eventually(lambda: "awaiting consensus (quorum: 2" in two.ask("GET", "/status")[1], two.log)
    two.stop()
    start(two, founder.host.address)
    assert allocate(two) != "10.32.0.1/12"
