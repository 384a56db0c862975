"""The package of `make deb` is installed, launched, upgraded and purged."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import wait_for_ping
from tests.packaging.hosts import REPOSITORY, SLOW_S, bootstrap, mount_release, prepare_host

pytestmark = pytest.mark.timeout(1800)

_PURGE: Final = "dpkg --purge weave-cli"
_RUN_FOO: Final = "docker run -d --init --name foo --net=weave {dns} busybox sleep 1d"
_ROUTER_PID: Final = "systemctl show --property=MainPID --value weave-router"


def _list_leftovers(host: LabHost) -> set[str]:
    """List files and rules with weave in their name, and Docker's containers, images and volumes."""
    written = f"{host.disk}/overlays {host.disk}/etc {host.disk}/varlib /run /tmp /sys/class/net"
    return set(
        host.run(
            f"find {written} -iname '*weave*'; iptables-save | grep -i weave;"
            " docker network ls | grep weave; docker ps -aq; docker images -aq; docker volume ls -q"
        ).splitlines()
    )


def test_containers_run_and_a_purge_leaves_nothing(lab: Lab, package: Path) -> None:
    host = prepare_host(lab, 1)
    before = _list_leftovers(host)
    host.run(f"apt-get install -y {package}", timeout=SLOW_S)
    assert host.run("docker ps -aq") == ""
    assert "--password-file" in host.run("man -l $(man -w weave)")  # -l: no copy in the cache of man
    assert "weave" in host.run(". /usr/share/bash-completion/completions/weave && complete -p weave")
    assert host.sh(f"grep -rlF -e weave-deb- -e {REPOSITORY}/ /usr/lib/weave").stdout == ""

    user = "HOME=/nonexistent setpriv --reuid=1000 --regid=1000 --groups=docker"
    host.run(f"{user} weave launch", timeout=SLOW_S)
    host.run("docker run -d --init --name bar busybox sleep 1d && weave attach bar")
    refused = host.sh(_PURGE, timeout=SLOW_S)
    assert refused.status != 0 and "containers are on the network" in refused.stderr, refused
    host.run(_RUN_FOO.format(dns=f"$({user} weave dns-args)"))
    wait_for_ping(host, "foo", host.run("weave attach bar"))

    host.run("docker rm -f foo bar && weave stop")
    host.run(_PURGE, timeout=SLOW_S)
    assert _list_leftovers(host) == before


def test_a_purge_without_docker_removes_the_services(lab: Lab, package: Path) -> None:
    host = prepare_host(lab, 1)
    boot_with_systemd(host)
    host.run(f"dpkg -i {package} && weave launch && weave install-service", timeout=SLOW_S)
    host.stop_engine()
    host.run(_PURGE, timeout=SLOW_S)
    assert host.run("find /etc/systemd /var/lib -xdev -maxdepth 3 -name '*weave*'") == ""
    assert host.run(_ROUTER_PID) == "0"


def test_a_purge_without_docker_reports_the_stored_password(lab: Lab, package: Path) -> None:
    host = prepare_host(lab, 1)
    host.run(f"dpkg -i {package} && weave launch --encrypt", timeout=SLOW_S)
    host.stop_engine()
    purge = host.sh(_PURGE, timeout=SLOW_S)
    assert purge.status == 0 and "any password" in purge.stderr, purge
    host.run(purge.stderr.partition("run: ")[2].splitlines()[0])
    assert host.sh("test -e /var/lib/weave-config").status != 0


def test_services_follow_an_upgrade_and_a_purge(lab: Lab, package: Path) -> None:
    host = prepare_host(lab, 1)
    boot_with_systemd(host)
    before = _list_leftovers(host)
    host.run(f"dpkg -i {package} && weave launch && weave install-service", timeout=SLOW_S)
    old = host.run(_ROUTER_PID)
    host.run(f"dpkg -i {package} && weave status", timeout=SLOW_S)
    assert host.run(_ROUTER_PID) not in (old, "0")
    host.run(_PURGE, timeout=SLOW_S)
    assert _list_leftovers(host) == before


def test_a_purge_spares_another_installation(lab: Lab, package: Path) -> None:
    other = lab.host(1).run("command -v weave")
    host = prepare_host(lab, 1)
    host.run(f"{other} launch && dpkg -i {package} && {_PURGE} && {other} expose", timeout=SLOW_S)


@pytest.mark.parametrize("suite", ["bullseye", "trixie"])
def test_other_releases(lab: Lab, package: Path, suite: str) -> None:
    """Ubuntu 22.04 and 24.04 lie between these two in their C library and dpkg."""
    release = bootstrap(suite)
    host = lab.host(1)
    inside = f"chroot {mount_release(host, release)}"
    host.run(f"cp {package} /tmp && {inside} apt-get install -y /tmp/{package.name}", timeout=SLOW_S)
    host.run(f"{inside} weave launch", timeout=SLOW_S)
    host.run(_RUN_FOO.format(dns=f"$({inside} weave dns-args)"))
    wait_for_ping(host, "foo", host.run(f"{inside} weave expose"))
    host.run(f"docker rm -f foo && {inside} weave reset && {inside} {_PURGE}", timeout=SLOW_S)
    assert host.run(f"{inside} find / -xdev -iname '*weave*'") == ""
