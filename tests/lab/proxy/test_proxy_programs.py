"""A container's program starts with its network attached, for any image and way of starting it."""

from __future__ import annotations

import shlex
from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address
from tests.lab.needs import find_busybox

_PROXY: Final = "docker -H unix:///var/run/weave/weave.sock"

#: Name and recipe. The first two hold nothing but one static program, not even a shell.
_IMAGES: Final = {
    "scratch": r'FROM scratch\nCOPY busybox /busybox\nUSER 1234:99\nENTRYPOINT ["/busybox"]',
    "shell": r"FROM scratch\nCOPY busybox /busybox\nCMD busybox id",
    "health": r"FROM busybox\nHEALTHCHECK --interval=1s CMD ip addr show ethwe | grep inet\nCMD sleep 1d",
}

#: Arguments of `docker run`, exit status, and expected output ("" means a weave address).
_RUNS: Final = (
    ("scratch hostname -i", 0, ""),
    ("--read-only scratch id", 0, "uid=1234 gid=99 groups=99"),
    ("shell", 127, 'exec: "/bin/sh": no such file or directory'),
    ("--pid=host --userns=host busybox hostname -i", 0, ""),
    ("--ipc=host --uts=host busybox sh -c 'hostname; ip -4 -o addr show ethwe >/dev/null'", 0, "host1"),
    ("--security-opt no-new-privileges --cap-drop ALL -u 65534 --pids-limit 1 busybox hostname -i", 0, ""),
    (
        "--tmpfs /w --mount type=bind,source=/etc,target=/w/e,readonly busybox ls /w/e/hostname",
        0,
        "/w/e/hostname",
    ),
)

_SIGNALLED: Final = (
    "trap 'echo ended; exit 9' TERM; trap 'echo hung up' HUP; echo $$; while :; do sleep 0.05; done"
)


def test_610_620_program_runs_as_without_the_proxy(launched_host: LabHost) -> None:
    host = launched_host
    host.run(f"mkdir -p /tmp/images && cp {find_busybox()} /tmp/images")
    for name, recipe in _IMAGES.items():
        build = "DOCKER_BUILDKIT=0 docker build -q -f - /tmp/images -t"
        host.run(rf"printf '{recipe}\n' | {build} {name}", timeout=120)
    for options, status, message in _RUNS:
        seen = host.sh(f"{_PROXY} run --rm {options} 2>&1")
        assert seen.status == status, (options, seen)
        assert seen.stdout.startswith(message or "10.32."), (options, seen)

    host.run(f"{_PROXY} run -d --name signalled busybox sh -c {shlex.quote(_SIGNALLED)}")
    until(lambda: host.run("docker logs signalled") == "1", 30, "it is process 1")
    host.run(f"{_PROXY} kill -s HUP signalled")
    until(lambda: "hung up" in host.run("docker logs signalled"), 30, "it receives the signal")
    host.run(f"{_PROXY} stop signalled")
    assert host.run("docker logs signalled") == "1\nhung up\nended"
    assert host.run("docker inspect -f '{{.State.ExitCode}}' signalled") == "9"

    host.run(f"{_PROXY} run -d --name healthy health")
    until(
        lambda: host.run("docker inspect -f '{{.State.Health.Status}}' healthy") == "healthy",
        60,
        "its health check finds the network",
    )
    assert host.run(f"{_PROXY} top healthy -eo pid,args").split()[-2:] == ["sleep", "1d"]
    host.run(f"{_PROXY} run -d --name failing --restart=on-failure:2 busybox sh -c 'hostname -i; exit 4'")
    until(lambda: host.run("docker logs failing").count("10.32.") == 3, 60, "each run has its network")
    assert host.run("docker logs failing").count("\n") == 2
    host.run(f'{_PROXY} commit -c \'CMD ["echo", "made"]\' failing committed')
    assert host.run("docker run --rm committed") == "made", "it needs no proxy"
    host.run(f"docker rm -f signalled healthy failing; docker rmi -f committed {' '.join(_IMAGES)}")


@pytest.mark.night
def test_640_containers_are_attached_again_when_docker_starts_again(launched_host: LabHost) -> None:
    host = launched_host
    shown = "ip -4 -o addr show ethwe; exec sleep 1d"
    for name, options in (("always", "--restart=always"), ("later", "--restart=no")):
        host.run(f"{_PROXY} run -d --init --name {name} {options} busybox sh -c '{shown}'")
    before = address(host, "always")

    host.restart_engine()

    until(lambda: address(host, "always") == before, 60, "attached as before")
    until(lambda: _count_starts(host) == 2, 30, "both runs have their network")
    until(lambda: host.run("weave dns-lookup always") == before, 60, "its name is back")
    until(lambda: host.sh(f"{_PROXY} start later").status == 0, 60, "the proxy is back")
    assert address(host, "later").startswith("10.32.")

    host.kill_engine()
    host.start_engine()
    until(lambda: address(host, "always") == before, 60, "the container is attached after a crash")
    until(lambda: host.sh(f"{_PROXY} restart -t 0 later").status == 0, 60, "the proxy is back")
    until(lambda: _count_starts(host) == 3, 30, "the run after the crash has its network")


def _count_starts(host: LabHost) -> int:
    """How often the program started with its network."""
    return host.run("docker logs always").count("inet 10.32.")


def test_a_linked_name_follows_its_container(launched_host: LabHost) -> None:
    host = launched_host
    host.run(f"{_PROXY} run -d --init --name web busybox sleep 1d")
    host.run(f"{_PROXY} run -d --init --name user --link web:db busybox sleep 1d")
    host.run(f"{_PROXY} stop web; {_PROXY} run -d --init --name other busybox sleep 1d; {_PROXY} start web")
    now = host.run("docker inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' web")
    assert host.run(f"{_PROXY} exec user grep -w db /etc/hosts").split()[0] == now
