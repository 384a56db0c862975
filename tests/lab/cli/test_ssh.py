"""The commands of docs/guides/remote-docker.md, from a laptop without Docker, over real SSH."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import wait_for_ping
from tests.lab.helpers.daemons import install_daemons, start_sshd
from tests.lab.helpers.operations import wait_for_connections
from tests.lab.helpers.other_builds import OTHER, install_release
from tests.lab.helpers.queries import ask_router
from tests.lab.helpers.remote_docker import has_no_helper
from tests.releases import RELEASES
from weave_cli import __version__

_GUIDE = Path(__file__).parents[3] / "docs/guides/remote-docker.md"
_Hosts = tuple[LabHost, LabHost, LabHost]


def read_block(heading: str) -> str:
    section = _GUIDE.read_text().partition(f"## {heading}\n")[2]
    return re.sub(r"(?m)^laptop\$ ", "", section.split("```")[1])


@pytest.fixture
def hosts(three_hosts: _Hosts) -> Iterator[_Hosts]:
    one, two, laptop = three_hosts
    laptop.stop_engine()
    # Lab hosts share the home directory of this machine's root, whose SSH files must stay out of the test.
    laptop.run("mkdir -p /run/home/.ssh && sed -i '/^root:/s#:/root:#:/run/home:#' /etc/passwd")
    laptop.run("ssh-keygen -q -t ed25519 -N '' -f /run/home/.ssh/id_ed25519")
    laptop.run("cat >/run/home/.ssh/config", stdin=read_block("Faster connections"))
    for host in (one, two):
        install_daemons(host)
        start_sshd(host, "admin", laptop.run("cat /run/home/.ssh/id_ed25519.pub"))
        host.run("docker rmi -f $(docker images -q weave-cli)")
        name = f"host{host.number}"
        laptop.run(f"echo {host.ip} {name} >>/etc/hosts && ssh-keyscan {name} >>/run/home/.ssh/known_hosts")
    yield three_hosts
    for host in three_hosts:
        host.replace()


@pytest.mark.night
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "release",
    # `install_release` makes only the laptop plain, but the release's daemons run on the other hosts.
    [None, pytest.param(RELEASES[-1], marks=pytest.mark.plain_hosts)],
    ids=["current", "previous"],
)
def test_laptop_launches_joins_and_upgrades_hosts(hosts: _Hosts, release: str | None) -> None:
    one, two, laptop = hosts
    prelude = "set -e"
    if release:
        install_release(laptop, release)
        prelude += f'; weave() {{ {OTHER} "$@"; }}'
    laptop.run(prelude + read_block("Launch and join"), timeout=400)
    for host in (one, two):
        host.run(f"docker run -d --init --net weave --dns 172.17.0.1 --name c{host.number} busybox sleep 1d")
    wait_for_ping(two, "c2", "c1")

    laptop.run("set -e" + read_block("Upgrade"), timeout=400)
    for host in (one, two):
        wait_for_connections(host, 1, timeout=60)
        report = ask_router(host, "/report")
        assert report["Version"] == __version__
        assert report["Router"]["Encryption"]
        assert has_no_helper(host)
    wait_for_ping(two, "c2", "c1")
    assert "weave" not in laptop.run("ip link")
