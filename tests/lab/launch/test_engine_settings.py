"""Weave works on engines with user namespace remapping."""

from __future__ import annotations

import pytest

from tests.lab.harness import busybox
from tests.lab.harness.hosts import AS_DOCKER_USER, LabHost
from tests.lab.helpers.checks import wait_for_ping
from tests.lab.helpers.operations import address


@pytest.fixture
def mapping(spare_host: LabHost) -> LabHost:
    """A host with --userns-remap, which uses separate storage for images and volumes."""
    host = spare_host
    host.stop_engine()
    # Like Docker 29, which does not use containerd's image store together with this option.
    classic_store = ["--feature=containerd-snapshotter=false"] if host.engine.options else []
    host.start_engine("--userns-remap=default", *classic_store)
    # A user namespace may mount /proc only if an unobstructed /proc is visible; the lab covers a file of the
    # host's.
    host.run("mkdir /run/proc && mount -t proc proc /run/proc")
    host.run(f"docker import --change 'CMD [\"sh\"]' {busybox.image_tar()} busybox:latest")
    return host


@pytest.mark.night
@pytest.mark.plain_hosts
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
    assert mapping.run(f"{AS_DOCKER_USER} weave ps attached") == mapping.run("weave ps attached")
    mapping.run("weave reset --force", timeout=60)
