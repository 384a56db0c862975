"""Upgrades from real earlier releases, and from another build of this version."""

from __future__ import annotations

import json
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

import weave_cli
from tests.lab.checks import ping, until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import address, names, report, wait_for_connections, write_password
from tests.lab.other_builds import DIRECTORY, OTHER, install_release
from tests.lab.queries import enter
from tests.lab.systemd import boot_with_systemd
from tests.releases import RELEASES

_BUILD_S: Final = 300
_RUN: Final = "docker run -d --init"
_ALL: Final = ["router", "plugin", "proxy"]

pytestmark = pytest.mark.timeout(900)  # they build images


@pytest.fixture
def upgraded(host: LabHost) -> Iterator[LabHost]:
    yield host
    host.replace()  # it has other images now


def _install_copy(host: LabHost, directory: str = DIRECTORY) -> None:
    """The files keep their times, so that their bytecode stays valid."""
    package = Path(weave_cli.__file__).parent
    host.run(f"mkdir -p {directory} && rm -rf {directory}/weave_cli && cp -a {package} {directory}")


def _create_environment(host: LabHost) -> str:
    """Create a virtual environment with weave's dependencies only. Returns its site-packages."""
    host.run(f"python -m venv --without-pip {DIRECTORY}")
    packages = host.run(f"echo {DIRECTORY}/lib/python*/site-packages")
    host.run(f"echo {sysconfig.get_path('purelib')} >{packages}/dependencies.pth")
    return packages


def _read_versions(host: LabHost, weave: str = "weave") -> Any:
    return json.loads(host.run(f"{weave} -o json version"))["data"]


def _list_names(host: LabHost) -> set[tuple[str, str]]:
    return {(entry["Hostname"].removesuffix(".weave.local."), entry["Address"]) for entry in names(host)}


def _resume(host: LabHost) -> None:
    host.run("docker start weave")
    daemons = "docker ps --filter label=works.weave --format '{{.Names}}' | sort | xargs"
    until(lambda: host.run(daemons) == "weave weaveplugin weaveproxy", 60, "the daemons run again")
    until(lambda: host.sh("weave status").status == 0, 60, "the router is ready")


def _check_echo(host: LabHost) -> None:
    """Lines come back over the only TCP connection that container `plugged` ever opens."""

    def read() -> str:
        return host.sh(f"{enter(host, 'plugged')} cat /echoed").stdout

    before = read()
    until(lambda: len(read()) > len(before), 60, "lines come back over the connection")


@pytest.mark.parametrize(
    "commit", [*(pytest.param(older, marks=pytest.mark.night) for older in RELEASES[1:-1]), RELEASES[-1]]
)
def test_upgrade_keeps_state_and_names(
    upgraded: LabHost, two_hosts: tuple[LabHost, LabHost], commit: str
) -> None:
    host1, host2 = two_hosts
    install_release(host1, commit)
    password = write_password(host1, "secret")
    host2.run(f"weave launch {write_password(host2, 'secret')}", timeout=120)
    host1.run(f"{OTHER} launch {password} $HOST2", timeout=_BUILD_S)
    wait_for_connections(host1, 1)
    host2.run(f"{_RUN} --name far --net=weave busybox nc -l -p 5000 -e cat")
    sends = f"while echo alive; do sleep 0.5; done | nc {address(host2, 'far')} 5000 >/echoed"
    host1.run(f"{_RUN} --name plugged --net=weave busybox sh -c '{sends}'")
    _check_echo(host1)
    host1.run(f"eval $({OTHER} env) && {_RUN} --name proxied busybox sleep 1d")
    host1.run(f"{_RUN} --name attached busybox sleep 1d && {OTHER} attach attached")
    host1.run(f"{_RUN} --name resting --net=weave busybox sleep 1d")
    addresses = {name: address(host1, name) for name in ("plugged", "proxied", "attached", "resting")}
    host1.run(f"docker stop resting && {OTHER} network create shop")
    old = report(host1)

    # The new command is installed. The old daemons can be told apart, and started again as they were.
    versions = _read_versions(host1)
    assert (versions["router"], versions["outdated"]) == (old["Version"], _ALL)
    assert "'weave launch --resume' starts the installed build" in host1.sh("weave stop", timeout=120).stderr
    _resume(host1)
    wait_for_connections(host1, 1, timeout=60)
    assert report(host1)["Version"] == old["Version"] != weave_cli.__version__

    host1.run(f"{OTHER} dns-add 10.9.9.9 -h outside.weave.local")
    exposed = host1.run(f"{OTHER} expose -h gate.weave.local")
    added = {("outside", "10.9.9.9"), ("gate", exposed)}
    for name in ("plugged", "proxied", "attached"):
        host1.run(f"{OTHER} dns-add {name} -h {name}-alias.weave.local")
        added.add((f"{name}-alias", addresses[name]))
    host1.run(f"{_RUN} --name gone --net=weave busybox sleep 1d && {OTHER} dns-add gone -h ghost.weave.local")
    host2.run("weave dns-add 10.9.9.8 -h elsewhere.weave.local")
    until(lambda: ("elsewhere", "10.9.9.8") in _list_names(host1), 30, "the other host's name is known")

    host1.run("weave setup && weave stop && docker kill gone", timeout=120)
    host1.run("weave launch --resume", timeout=120)
    wait_for_connections(host1, 1, timeout=60)
    versions = _read_versions(host1)
    assert (versions["router"], versions["outdated"]) == (weave_cli.__version__, [])
    assert report(host1)["Router"]["Name"] == old["Router"]["Name"]
    assert "shop" in host1.run("weave network ls")

    # The names are stored now: they also survive a restart that no command sees.
    host1.run("docker restart weave")
    until(lambda: host1.sh("weave status").status == 0, 60, "the router is ready")
    expected = added | {(name, addresses[name]) for name in ("plugged", "proxied")}
    for host in two_hosts:
        until(lambda host=host: expected <= _list_names(host), 60, f"{host.name} has all names")  # type: ignore[misc]
    own = {entry["Hostname"] for entry in names(host1) if entry["Origin"] == old["Router"]["Name"]}
    assert own.isdisjoint({"ghost.weave.local.", "elsewhere.weave.local."})

    _check_echo(host1)
    host1.run(f"{_RUN} --name new --net=weave busybox sleep 1d && docker start resting")
    host1.run("docker restart proxied")
    until(lambda: address(host1, "proxied") != "", 30, "the proxy has attached the container")
    if commit == "aa0c403":  # it released the address of a container that stopped
        addresses["resting"] = address(host1, "resting")
    assert {name: address(host1, name) for name in addresses} == addresses
    in_use = [*addresses.values(), exposed, address(host1, "new"), address(host2, "far")]
    assert len(set(in_use)) == len(in_use)
    for target in addresses.values():
        wait_for_ping(host2, "far", target, timeout=30)


def test_another_build_of_this_version_is_recognized(upgraded: LabHost) -> None:
    host = upgraded
    host.run(
        "docker swarm init --advertise-addr $HOST1 && weave launch && weave launch-plugin --managed",
        timeout=180,
    )
    assert _read_versions(host)["outdated"] == []
    old_image = host.run("docker inspect -f '{{.Image}}' weave")
    _install_copy(host)
    versions = _read_versions(host, OTHER)
    assert (versions["router"], versions["outdated"]) == (versions["script"], [*_ALL, "swarmPlugin"])
    assert host.sh(f"{OTHER} doctor").stdout.count("runs a different build") == 4

    # The image is built while the router runs, even without 'weave setup'.
    since = host.run("date +%s.%N")
    host.run(f"{OTHER} stop", timeout=_BUILD_S)
    events = "docker events --filter event=import --filter event=die --format '{{.Action}}'"
    assert host.run(f"{events} --since {since} --until $(date +%s.%N)").split()[:2] == ["import", "die"]
    _resume(host)
    assert host.run("docker inspect -f '{{.Image}}' weave") == old_image

    launched = host.sh(f"{OTHER} stop-router && {OTHER} launch", timeout=120)
    assert launched.status == 0 and "than this command: plugin, proxy, swarm-plugin." in launched.stderr
    update = launched.stderr.partition("To update: ")[2]
    host.run(f'set -e; weave() {{ {OTHER} "$@"; }}; {update}', timeout=_BUILD_S)
    assert _read_versions(host, OTHER)["outdated"] == []


@pytest.mark.night
@pytest.mark.parametrize("reboots", [False, True])
def test_services_are_upgraded_in_place(upgraded: LabHost, reboots: bool) -> None:
    """The files are replaced under the running services, as pipx and the Debian package do it."""
    host, weave = upgraded, f"{DIRECTORY}/bin/python -m weave_cli"
    boot_with_systemd(host)
    packages = _create_environment(host)
    install_release(host, RELEASES[-1], packages)
    password = write_password(host, "secret")
    host.run(f"{weave} launch --nickname old {password} && {weave} install-service", timeout=_BUILD_S)
    host.run(f"{_RUN} --name kept --restart=always --net=weave busybox sleep 1d")
    host.run(f"{_RUN} --name resting --net=weave busybox sleep 1d")
    addresses = {name: address(host, name) for name in ("kept", "resting")}
    host.run(f"docker stop resting && {weave} network create shop")
    host.run(f"{weave} dns-add 10.9.9.9 -h outside.weave.local")
    old = report(host)

    _install_copy(host, packages)
    versions = _read_versions(host, weave)
    assert (versions["router"], versions["outdated"]) == (old["Version"], _ALL)
    host.run(f"{_RUN} --name between --restart=always --net=weave busybox sleep 1d")
    addresses["between"] = address(host, "between")
    if reboots:  # the release's units start the new code
        host.power_off()
        host.boot()
        until(
            lambda: host.sh("docker exec kept true && docker exec between true").status == 0, 60, "they run"
        )
        # Docker before 29 does not say which of them asks for an address; see docs/guides/reboots.md.
        addresses |= {name: address(host, name) for name in ("kept", "between")}
    else:
        restarted = host.sh(f"{weave} install-service", timeout=_BUILD_S)
        assert restarted.status == 0 and "than this command: proxy." in restarted.stderr
    versions = _read_versions(host, weave)
    assert (versions["router"], versions["outdated"]) == (weave_cli.__version__, ["proxy"])

    new = report(host)["Router"]
    assert (new["Name"], new["NickName"], new["Encryption"]) == (old["Router"]["Name"], "old", True)
    assert "shop" in host.run(f"{weave} network ls")
    host.run(f"{_RUN} --name new --net=weave busybox sleep 1d && docker start resting")
    assert {name: address(host, name) for name in addresses} == addresses
    assert len({address(host, "new"), *addresses.values()}) == 4
    expected = {("outside", "10.9.9.9"), *addresses.items()}
    until(lambda: expected <= _list_names(host), 30, "the router has all names")
    assert all(ping(host, "new", target) for target in addresses.values())
    host.run(f"{weave} relaunch && {weave} doctor --wait 30s", timeout=_BUILD_S)
