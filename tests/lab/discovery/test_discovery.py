"""Discovery with Docker's client: labels, stop signals, older releases, services and reboots."""

from __future__ import annotations

import json
from typing import Final

import pytest

from tests.advice import decided
from tests.lab.discovery.discovery_client import (
    directory,
    discovering,
    list_codes,
    list_command,
    list_containers,
    wait_for_containers,
)
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import wait_for_answer
from tests.lab.helpers.operations import address, start, wait_for_connections
from tests.lab.helpers.other_builds import DIRECTORY, OTHER, install_release
from tests.lab.helpers.queries import find_pid
from tests.releases import OLDEST_ACCEPTED

_DOCKER: Final = f"docker -H unix://{directory('shop')}/docker.sock"
_AS_NOBODY: Final = "setpriv --reuid 65534 --regid 65534 --clear-groups"
_POOL: Final = "pool.weave.local"
_LAST_WITHOUT_SETTINGS_FILE: Final = "ec73f0df"
_SETTINGS: Final = "/var/lib/weave-config/discovery/networks.json"


@pytest.mark.guarantees(
    "They are never in the report, logs, metrics, web page or database",
    "any user in a container that mounts",
    "Each router logs who asks for which prefixes",
    "other users of a host, other containers",
    "Mount the directory read-only",
)
def test_labels_are_readable_only_through_the_socket(joined_pair):
    near, far = joined_pair
    start(far, "api", "--net=shop --expose 80 -e login.key=private -l key=private -l login.users=hunter2")
    with discovering(near, "shop", "--label-prefix login."):
        wait_for_containers(near, "shop", "api.host2")
        check_docker_client(near)
        assert "with label prefixes ('login.',)" in far.run("docker logs weave 2>&1")
        for host in joined_pair:
            check_label_is_not_public(host, "hunter2")
        check_access_to_socket(near, "hunter2")


def check_docker_client(host):
    assert host.run(f"{_DOCKER} ps -f label=login.users").split()[-2:] == ["80/tcp", "api.host2"]
    inspection = host.run(f"{_DOCKER} inspect api.host2")
    assert "hunter2" in inspection and "private" not in inspection
    host.run(f"{_DOCKER} version && {_DOCKER} info && {_DOCKER} network ls && {_DOCKER} network inspect shop")
    refusal = host.sh(f"{_DOCKER} stop api.host2").stderr
    assert refusal.startswith("Error response from daemon: weave discovery does not support")
    assert "read-only" in refusal


def check_label_is_not_public(host, value):
    public = host.run(
        "weave report && curl -s 127.0.0.1:6784/{,overview,container,discovery,metrics}"
        " && for name in weave weaveplugin; do docker logs $name 2>&1; done"
    )
    assert '"api"' in public and value not in public
    database = host.run("docker volume inspect -f '{{.Mountpoint}}' weavedb")
    assert host.sh(f"grep -r {value} {database} /var/lib/weave-config").status == 1


def check_access_to_socket(host, value):
    assert host.sh(f"{_AS_NOBODY} {list_command('shop')}").status == 7  # cannot connect
    start(host, "reader", f"--net=none -v {directory('shop')}:/discovery:ro")
    # The image has no client for Unix sockets, so the host's curl uses the container's mount.
    read = list_command("shop").replace(directory("shop"), ".")
    assert value in host.run(f"cd /proc/{find_pid(host, 'reader')}/root/discovery && {_AS_NOBODY} {read}")
    assert "Read-only file system" in host.sh("docker exec reader rm /discovery/docker.sock").stderr


def test_container_leaves_at_its_stop_signal_and_returns_if_it_survives(joined_pair):
    near, far = joined_pair
    start(near, "api", "--net=shop $(weave dns-args)")
    # Without --init, sleep is process 1 and ignores all signals.
    far.run("docker run -d --name api --net=shop --stop-signal QUIT --stop-timeout 10 busybox sleep 1d")
    addresses = [address(host, "api") for host in joined_pair]
    with discovering(near, "shop"):
        wait_for_containers(near, "shop", "api.host1", "api.host2")
        # Events are handled in order, so the new name shows that the signals have been seen.
        far.run("docker kill -s HUP api && docker kill -s TERM api && docker rename api reloaded")
        wait_for_containers(near, "shop", "api.host1", "reloaded.host2")
        assert "stopping" not in far.run("weave report")
        far.run("docker rename reloaded api")
        wait_for_answer(near, "api", "api.shop.weave.local", *addresses)

        far.run("docker kill -s QUIT api")
        wait_for_containers(near, "shop", "api.host1")
        wait_for_answer(near, "api", "api.shop.weave.local", addresses[0])
        wait_for_containers(near, "shop", "api.host1", "api.host2")
        wait_for_answer(near, "api", "api.shop.weave.local", *addresses)


@pytest.mark.night
def test_discovery_through_a_router_of_an_older_release(three_hosts):
    near, old, far = three_hosts
    install_release(old, OLDEST_ACCEPTED)
    old.run(f"{OTHER} launch && rm -r {DIRECTORY}", timeout=180)
    for host in (near, far):
        host.run("weave launch --no-discovery --wait $HOST2", timeout=180)
    wait_for_connections(old, 2)
    pool = [start(host, "api", "--net=weave $(weave dns-args)") for host in (near, old)]
    for host in (near, old):
        host.run(f"weave dns-add api -h {_POOL}")  # Docker itself would answer for a host name
    far.run(f"docker run -d --name api --net=weave -h {_POOL} --stop-timeout 60 busybox sleep 1d")
    near.run("weave discovery enable weave")
    wait_for_containers(near, "weave", "api.host1", "api.host2", "api.host3")

    wait_for_answer(old, "api", _POOL, *pool, address(far, "api"))
    far.run("docker kill -s TERM api")
    wait_for_answer(old, "api", _POOL, *pool)
    assert "malformed" not in old.run("docker logs weave 2>&1")
    far.run("docker rm -f api")

    start(near, "large", f"--net=weave -l caddy={'x' * 20_000} -v {directory('weave')}/docker.sock:/socket")
    until(lambda: "leaves out large.host1" in near.sh("weave discovery ls").stderr, 30, "it is reported")
    assert list_codes(near) == {"discovery.labels", "discovery.mount"}
    old.run("weave relaunch", timeout=180)
    wait_for_containers(near, "weave", "api.host1", "api.host2")

    start(far, "attached", "--stop-timeout 2")
    far.run("weave attach attached")
    wait_for_containers(near, "weave", "api.host1", "api.host2", "attached.host3")
    far.stop_engine()
    assert "attached.host3" not in list_containers(near, "weave")


@pytest.mark.night
def test_settings_of_an_older_release_survive_a_reset_that_keeps_the_configuration(host):
    install_release(host, _LAST_WITHOUT_SETTINGS_FILE)
    host.run(
        f"{OTHER} launch && {OTHER} discovery enable --label-prefix key weave && rm -r {DIRECTORY}",
        timeout=180,
    )
    host.run("weave reset --keep-config && weave relaunch", timeout=300)
    assert host.run("weave discovery ls") == f"weave 0 {directory('weave')} key*"
    host.run(f"test -e {_SETTINGS} && weave reset && ! test -e {_SETTINGS}", timeout=180)


@pytest.mark.night
def test_mounted_directory_survives_services_and_a_reboot(spare_host: LabHost) -> None:
    host = spare_host

    def is_served() -> bool:
        mounted = "/proc/$(docker inspect -f '{{.State.Pid}}' proxy)/root/discovery"
        return len(json.loads(host.run(list_command("weave").replace(directory("weave"), mounted)))) == 1

    boot_with_systemd(host)
    host.run("weave launch && weave discovery enable weave", timeout=180)
    host.run("rm -r /var/lib/weave-discovery")
    host.run(find_fix(host, "has no socket in"), timeout=180)
    host.run("weave network create old && weave discovery enable old && weave network rm old")
    host.run(decided(find_fix(host, "which was removed")))
    mount = f"--mount type=bind,src={directory('weave')},dst=/discovery,readonly"
    start(host, "proxy", f"--net=weave --restart=always {mount}")
    host.run("weave discovery disable weave")
    host.run(decided(find_fix(host, "but discovery is not enabled")))
    host.run("weave install-service", timeout=180)
    until(is_served, 60, "the service listens in the mounted directory")
    host.power_off()
    host.boot()
    until(is_served, 120, "discovery is back after the reboot")
    assert not list_codes(host)
    host.run(f"weave discovery enable --real-names weave && grep 'realNames.: true' {_SETTINGS}")
    host.run("weave reset --force && ! test -e /var/lib/weave-discovery", timeout=180)
