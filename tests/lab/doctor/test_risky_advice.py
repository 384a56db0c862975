"""Pasted on a used host, weave's advice admits no other machine, and loses nothing without saying so."""

from __future__ import annotations

import pytest

from tests.lab.doctor.advice_scene import (
    Scene,
    admits_stranger,
    allowlist_on,
    read_belongings,
    replace_removable_containers,
    start_containers,
)
from tests.lab.doctor.diagnosis import LIMIT_S
from tests.lab.doctor.risky_advice import NIGHT_ROWS, ROWS, Row
from tests.lab.harness.hosts import Lab, LabHost


def follow(scene: Scene, rows: tuple[Row, ...]) -> None:
    host = scene.host
    start_containers(host)
    before = read_belongings(host)
    with allowlist_on(host):
        for step, stops_containers in rows:
            step(scene)
            if stops_containers:
                replace_removable_containers(host)
            assert not admits_stranger(host), step.__name__
            after = read_belongings(host)
            assert after.lasting_ids == before.lasting_ids if stops_containers else after == before, step
            before = after


@pytest.mark.timeout(900)
def test_advice_reaches_no_further_than_its_purpose(lab: Lab, launched_pair: tuple[LabHost, LabHost]) -> None:
    peer, host = launched_pair
    follow(Scene(lab, host, peer), ROWS)


@pytest.mark.night
@pytest.mark.timeout(1800)
def test_advice_that_takes_long_to_follow(lab: Lab, spare_pair: tuple[LabHost, LabHost]) -> None:
    peer, host = spare_pair
    peer.run("weave launch", timeout=LIMIT_S)
    host.run("weave launch $HOST1", timeout=LIMIT_S)
    follow(Scene(lab, host, peer), NIGHT_ROWS)
