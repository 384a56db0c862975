"""Discovery with Docker's client: labels, stop signals, an older router, services and reboots."""

from __future__ import annotations

import json
from typing import Final

import pytest

from tests.lab.checks import assert_refused, until
from tests.lab.discovery.discovery_client import directory, list_command, list_containers, wait_for_containers
from tests.lab.discovery.findings import list_codes
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.hosts import LabHost
from tests.lab.lookups import wait_for_answer
from tests.lab.operations import address, launch_joined, start, wait_for_connections
from tests.lab.other_builds import DIRECTORY, OTHER, install_release
from tests.lab.systemd import boot_with_systemd

_DOCKER: Final = f"docker -H unix://{directory('weave')}/docker.sock"
_POOL: Final = "pool.weave.local"
_LAST_WITHOUT_DISCOVERY: Final = "509b180b"
_LAST_WITHOUT_SETTINGS_FILE: Final = "ec73f0df"
_SETTINGS: Final = "/var/lib/weave-config/discovery/networks.json"


@pytest.mark.night
def test_discovery_through_a_router_of_an_older_release(
    three_hosts: tuple[LabHost, LabHost, LabHost],
) -> None:
    near, old, far = three_hosts
    install_release(old, _LAST_WITHOUT_DISCOVERY)
    old.run(f"{OTHER} launch && rm -r {DIRECTORY}", timeout=180)
    for host in (near, far):
        host.run("weave launch --no-discovery --wait $HOST2", timeout=180)
    wait_for_connections(old, 2)
    for host in (near, old):
        start(host, "api", "--net=weave $(weave dns-args)")
        host.run(f"weave dns-add api -h {_POOL}")
    # Without --init, sleep is process 1 and ignores all signals.
    far.run(
        f"docker run -d --name api --net=weave -h {_POOL} --expose 80 -e KEY=private -l key=private"
        " -l traefik.users=hunter2 --stop-signal QUIT --stop-timeout 10 busybox sleep 1d"
    )

    assert_refused(near.sh("weave discovery enable bridge"), "not a weave network")
    assert_refused(near.sh("weave discovery enable --label-prefix '*' weave"), "invalid label prefix")
    assert "no labels from host2" in near.sh("weave discovery enable weave").stderr
    wait_for_containers(near, "weave", "api.host1", "api.host3")
    check_docker_client(near)
    for host in three_hosts:
        public = host.run(
            "weave report; curl -s 127.0.0.1:6784/{overview,container,discovery,metrics};"
            " for name in weave weaveplugin weaveproxy; do docker logs $name 2>&1; done"
        )
        assert "hunter2" not in public
    check_stop_signal(near, old, far)

    start(near, "large", f"--net=weave -l caddy={'x' * 20_000} -v {directory('weave')}/docker.sock:/socket")
    until(lambda: "leaves out large.host1" in near.sh("weave discovery ls").stderr, 30, "it is reported")
    assert list_codes(near) == {"discovery.hosts", "discovery.labels", "discovery.mount"}

    old.run("weave relaunch", timeout=180)
    near.run("weave discovery enable --label-prefix key weave && weave discovery enable weave")
    wait_for_containers(near, "weave", "api.host1", "api.host2", "api.host3", "large.host1")
    assert list_containers(near, "weave")["api.host3"]["Labels"] == {
        "key": "private",
        "works.weave.host": "host3",
    }


def check_docker_client(host: LabHost) -> None:
    assert host.run(f"{_DOCKER} ps -f label=traefik.users").split()[-2:] == ["80/tcp", "api.host3"]
    inspection = host.run(f"{_DOCKER} inspect api.host3")
    assert "hunter2" in inspection and "private" not in inspection
    host.run(
        f"{_DOCKER} version && {_DOCKER} info && {_DOCKER} network ls && {_DOCKER} network inspect weave"
    )
    assert "read-only" in host.sh(f"{_DOCKER} stop api.host3").stderr
    assert host.sh(f"setpriv --reuid 65534 {list_command('weave')}").status == 7  # cannot connect


def check_stop_signal(near: LabHost, old: LabHost, far: LabHost) -> None:
    addresses = [address(host, "api") for host in (near, old, far)]
    # Events are handled in order, so the new name shows that the signals have been seen.
    far.run("docker kill -s HUP api && docker kill -s TERM api && docker rename api reloaded")
    wait_for_answer(near, "api", "reloaded.weave.local", addresses[2])
    assert "stopping" not in far.run("weave report")
    far.run("docker rename reloaded api && docker kill -s QUIT api")
    wait_for_containers(near, "weave", "api.host1")
    for host in (near, old):
        wait_for_answer(host, "api", _POOL, *addresses[:2])
    wait_for_containers(near, "weave", "api.host1", "api.host3")  # it has survived
    wait_for_answer(near, "api", _POOL, *addresses)
    assert "malformed" not in old.run("docker logs weave 2>&1")


@pytest.mark.parametrize("upgrade", ["weave relaunch", pytest.param("true", marks=pytest.mark.night)])
def test_settings_of_an_older_release_survive_a_reset_that_keeps_the_configuration(
    host: LabHost, upgrade: str
) -> None:
    install_release(host, _LAST_WITHOUT_SETTINGS_FILE)
    host.run(
        f"{OTHER} launch && {OTHER} discovery enable --label-prefix key weave && rm -r {DIRECTORY}",
        timeout=180,
    )
    assert_refused(host.sh("weave discovery enable --real-names weave"), "too old for --real-names")
    host.run(f"{upgrade} && weave reset --keep-config && weave relaunch", timeout=300)
    assert host.run("weave discovery ls") == f"weave 0 {directory('weave')} key*"
    host.run(f"test -e {_SETTINGS} && weave reset && ! test -e {_SETTINGS}", timeout=180)


@pytest.mark.night
def test_attached_container_leaves_when_docker_shuts_down(two_hosts: tuple[LabHost, LabHost]) -> None:
    near, far = two_hosts
    launch_joined(two_hosts)
    start(far, "api", "--stop-timeout 2")
    near.run("weave discovery enable weave")
    far.run("weave attach api")
    wait_for_containers(near, "weave", "api.host2")
    far.stop_engine()
    assert not list_containers(near, "weave")


@pytest.mark.night
def test_mounted_directory_survives_services_and_a_reboot(host: LabHost) -> None:
    def is_served() -> bool:
        mounted = "/proc/$(docker inspect -f '{{.State.Pid}}' proxy)/root/discovery"
        return len(json.loads(host.run(list_command("weave").replace(directory("weave"), mounted)))) == 1

    boot_with_systemd(host)
    try:
        host.run("weave launch && weave discovery enable weave", timeout=180)
        host.run("rm -r /var/lib/weave-discovery")
        host.run(find_fix(host, "has no socket in"), timeout=180)
        host.run("weave network create old && weave discovery enable old && weave network rm old")
        host.run(find_fix(host, "which was removed or replaced"))
        mount = f"--mount type=bind,src={directory('weave')},dst=/discovery,readonly"
        start(host, "proxy", f"--net=weave --restart=always {mount}")
        host.run("weave discovery disable weave")
        host.run(find_fix(host, "but discovery is not enabled"))
        host.run("weave install-service", timeout=180)
        until(is_served, 60, "the service listens in the mounted directory")
        host.power_off()
        host.boot()
        until(is_served, 120, "discovery is back after the reboot")
        assert not list_codes(host)
        host.run(f"weave discovery enable --real-names weave && grep 'realNames.: true' {_SETTINGS}")
        host.run("weave reset --force && ! test -e /var/lib/weave-discovery", timeout=180)
    finally:
        host.replace()  # removes systemd
