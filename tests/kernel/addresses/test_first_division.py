"""Real routers that have been connected never divide the range separately."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.kernel.harness.members import invite, redeem, start
from tests.kernel.harness.passwords import PASSWORD, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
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
