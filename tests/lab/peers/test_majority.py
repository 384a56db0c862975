"""Hosts that expect others start no container until a majority has agreed on the addresses."""

import pytest

from tests.lab.helpers.operations import start


@pytest.mark.night
def test_peers_wait_for_a_majority_before_the_first_address(two_hosts):
    host1, host2 = two_hosts
    host1.run("weave launch --proxy=false --init-peer-count 3", timeout=120)
    waiting = host1.sh("docker run --rm --net=weave busybox true")
    assert waiting.status == 125
    assert "awaiting consensus (quorum: 2, known: 1)" in waiting.stderr
    host2.run("weave launch-router --init-peer-count 3 $HOST1", timeout=120)
    assert start(host1, "first")
