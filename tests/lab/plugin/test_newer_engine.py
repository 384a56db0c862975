"""An upgrade of the engine under a running weave."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import pytest

from tests.lab.harness import engines
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import wait_for_ping

_PROXY: Final = "docker -H unix:///var/run/weave/weave.sock"
_PIDS: Final = "docker inspect -f '{{.State.Pid}}' weave weaveplugin weaveproxy one two"


@pytest.fixture
def disposable(host: LabHost) -> Iterator[LabHost]:
    """A host that is replaced after the test."""
    engine = host.engine
    yield host
    host.change_engine(engine)
    host.replace()


def _named(name: str) -> str:
    return f"-d --init --name {name} -h {name}.weave.local $(weave dns-args)"


@pytest.mark.night
@on_engines("20.10")
def test_plugin_and_proxy_outlive_an_upgrade_of_the_engine(disposable: LabHost) -> None:
    host = disposable
    host.stop_engine()
    host.start_engine("--live-restore")
    host.run("weave launch", timeout=120)
    host.run(f"docker run --net weave {_named('one')} busybox sleep 1d")
    host.run(f"{_PROXY} run {_named('two')} busybox sleep 1d")
    host.run("docker run -d --init --name gone --net weave busybox sleep 1d")
    pids = host.run(_PIDS)

    host.stop_engine()
    # An upgraded engine keeps its image store.
    host.change_engine(replace(engines.prepare(engines.DEFAULT), options=()))
    host.start_engine("--live-restore")
    assert "is too old" in host.run("curl -s --unix-socket /run/docker.sock http://docker/v1.41/info")
    assert host.run(_PIDS) == pids
    wait_for_ping(host, "one", "two")
    host.run("docker rm -f gone")
    # To register names, plugin and proxy query Docker with the API version that they negotiated earlier.
    host.run(f"docker run --net weave {_named('three')} busybox sleep 1d")
    host.run(f"{_PROXY} run {_named('four')} busybox sleep 1d")
    for container, target in (("three", "one"), ("four", "three"), ("one", "four"), ("two", "three")):
        wait_for_ping(host, container, target, timeout=60)
    host.run("docker restart -t 0 one two")
    wait_for_ping(host, "three", "one", timeout=60)
    wait_for_ping(host, "one", "two", timeout=60)
    assert host.run("weave reset --force && ls /run/docker/plugins") == ""
