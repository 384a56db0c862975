"""Weave works on engines with user namespace remapping, SELinux, or a socket that root does not own."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.lab import busybox
from tests.lab.checks import wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines
from tests.lab.operations import address
from tests.lab.systemd import boot_with_systemd


@pytest.fixture
def mapping(host: LabHost) -> Iterator[LabHost]:
    """A host with --userns-remap, which uses separate storage for images and volumes."""
    host.stop_engine()
    host.start_engine("--userns-remap=default")
    # A user namespace may mount /proc only if an unobstructed /proc is visible; the lab covers a file of the
    # host's.
    host.run("mkdir /run/proc && mount -t proc proc /run/proc")
    host.run(f"docker import --change 'CMD [\"sh\"]' {busybox.image_tar()} busybox:latest")
    yield host
    host.replace()


@pytest.mark.night
@on_engines("20.10", "28.5")
def test_containers_with_mapped_users_get_their_network(mapping: LabHost) -> None:
    mapping.run("WEAVE_PASSWORD=corr3ct-h0rse weave launch", timeout=200)
    assert "enabled" in mapping.run("weave status | grep Encryption")
    through = "docker -H unix:///var/run/weave/weave.sock run"

    mapping.run("docker run -d --init --net=weave --name plugged busybox sleep 1000")
    mapping.run(f"{through} -d --init -h proxied.weave.local --name proxied busybox sleep 1000")
    mapping.run("docker run -d --init --name attached busybox sleep 1000 && weave attach attached")
    for name in ("proxied", "attached"):
        wait_for_ping(mapping, name, address(mapping, "plugged"))

    assert mapping.run("docker exec proxied cat /proc/self/uid_map").split()[1] != "0", "users are mapped"
    assert mapping.run(f"{through} --rm --user 1000 busybox hostname -i").startswith("10.32.")
    assert mapping.run("docker run --rm --net=weave busybox hostname -i").startswith("10.32.")
    assert "proxied.weave.local" in mapping.run("docker exec proxied cat /etc/hosts")
    user = "setpriv --reuid=1000 --regid=1000 --groups=$(stat -c %g /var/run/docker.sock)"
    lacks_root = f"{user} --inh-caps=+dac_read_search --ambient-caps=+dac_read_search"
    assert mapping.run(f"{lacks_root} weave ps attached") == mapping.run("weave ps attached")
    mapping.run("weave reset --force", timeout=60)


@pytest.mark.night
def test_daemons_start_on_an_engine_with_selinux_enabled(host: LabHost) -> None:
    """This kernel has no SELinux, so the engine warns and continues."""
    host.stop_engine()
    host.start_engine("--selinux-enabled")
    host.run("weave launch", timeout=200)
    options = "docker inspect -f '{{.HostConfig.SecurityOpt}}' weave weaveplugin weaveproxy"
    assert host.run(options).count("label=disable") == 3
    assert host.run("docker $(weave config) run --rm busybox hostname -i").startswith("10.32.")
    host.run("docker run --rm --net=weave busybox true")
    host.restart_engine()


@pytest.mark.night
def test_daemons_reach_a_docker_socket_that_a_user_owns(host: LabHost) -> None:
    """`chown $USER` is common advice for "permission denied" from the docker command."""
    boot_with_systemd(host)
    host.run("chown 1000 /var/run/docker.sock")
    for command in ("weave launch", "weave install-service"):
        host.run(command, timeout=200)
        assert host.run("docker run --rm --net=weave busybox hostname -i").startswith("10.32.")
        assert host.run("docker $(weave config) run --rm busybox hostname -i").startswith("10.32.")
        host.run("weave doctor")
    host.replace()  # removes systemd
