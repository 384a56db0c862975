"""Engine upgrades under a running weave, and an engine configured to behave like Docker 29.

The newest is Debian's, or yours: `--engine DIRECTORY`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Final

import pytest

from tests.lab import busybox, engines
from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import address, start

_PROXY: Final = "docker -H unix:///var/run/weave/weave.sock"
_NAMED: Final = "-h {0}.weave.local $(weave dns-args)"
#: The lowest API version of Docker 29.0. Docker 29.7 accepts older ones by default.
_LOWEST_API: Final = "1.44"
_REFUSAL: Final = f"Minimum supported API version is {_LOWEST_API}"
_PIDS: Final = "docker inspect -f '{{.State.Pid}}' weave weaveplugin weaveproxy one two"


@pytest.fixture
def newest(request: pytest.FixtureRequest) -> str:
    """The newest available engine."""
    chosen = request.config.getoption("--engine")
    assert isinstance(chosen, str)
    return chosen if os.sep in chosen else engines.VERSIONS[-1]


@pytest.fixture
def engine(request: pytest.FixtureRequest, newest: str) -> str:
    """The newest engine, unless the test specifies another."""
    return getattr(request, "param", newest)


@pytest.fixture
def disposable(host: LabHost) -> Iterator[LabHost]:
    """A host that is replaced after the test."""
    engine = host.engine
    yield host
    host.change_engine(engine)
    host.replace()


def _refuses_old_versions(host: LabHost) -> bool:
    return _REFUSAL in host.run("curl -s --unix-socket /run/docker.sock http://docker/v1.43/info")


def _named(name: str) -> str:
    return f"-d --init --name {name} {_NAMED.format(name)}"


@pytest.mark.parametrize("engine", ["20.10"], indirect=True)
def test_plugin_and_proxy_outlive_an_upgrade_of_the_engine(disposable: LabHost, newest: str) -> None:
    host = disposable
    host.stop_engine()
    host.start_engine("--live-restore")
    host.run("weave launch", timeout=120)
    host.run(f"docker run --net weave {_named('one')} busybox sleep 1d")
    host.run(f"{_PROXY} run {_named('two')} busybox sleep 1d")
    host.run("docker run -d --init --name gone --net weave busybox sleep 1d")
    pids = host.run(_PIDS)

    host.stop_engine()
    host.change_engine(engines.prepare(newest))
    host.start_engine("--live-restore", DOCKER_MIN_API_VERSION=_LOWEST_API)
    assert _refuses_old_versions(host) and host.run(_PIDS) == pids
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


# Debian has no Docker 29, but 28.5 can be configured to behave like it.
@pytest.mark.night
def test_engine_configured_like_docker_29_works(disposable: LabHost) -> None:
    host = disposable
    host.stop_engine()
    host.start_engine("--feature=containerd-snapshotter=true", DOCKER_MIN_API_VERSION=_LOWEST_API)
    assert _refuses_old_versions(host)
    assert host.run("docker info -f '{{.DriverStatus}}'") == "[[driver-type io.containerd.snapshotter.v1]]"
    host.run(f"docker import --change 'CMD [\"sh\"]' {busybox.image_tar()} busybox:latest")

    host.run("weave launch", timeout=120)
    host1 = start(host, "one", f"--net weave {_NAMED.format('one')}")
    host.run(f"docker run {_named('two')} busybox sleep 1d")
    host2 = host.run("weave attach two")
    host.run(f"{_PROXY} run {_named('three')} busybox sleep 1d")
    host3 = address(host, "three")
    assert len({host1, host2, host3}) == 3 and all((host1, host2, host3))
    for container, target in (("one", "two"), ("two", "one"), ("three", "one"), ("one", host3)):
        wait_for_ping(host, container, target)
    assert f" {host2}/12" in host.run("weave ps two")

    host.run("docker network disconnect weave one && docker network connect weave one")
    host.run("docker restart -t 0 one three")
    wait_for_ping(host, "one", "two")
    until(lambda: address(host, "three") == host3, 30, "attached again")
    for command in ("weave detach two", "weave doctor"):
        host.run(command)
    host.run("weave stop && weave launch", timeout=120)
    assert host.run("docker images -q weave-cli | wc -l") == "1", "the image of the first launch was known"
    wait_for_ping(host, "one", host3)
    assert host.run("docker rm -f one two three >&2 && weave reset && docker volume ls -q") == ""
