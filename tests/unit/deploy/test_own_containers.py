from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.fakes.docker_engine import FakeEngine, refusal
from weave_cli.base.errors import DockerError
from weave_cli.deploy import own_containers
from weave_cli.deploy.config.extra_options import ExtraOptions
from weave_cli.deploy.specs import ContainerSpec, Mount

_SPEC = ContainerSpec(
    name="weave",
    component="router",
    command=("python",),
    environment={},
    capabilities=("NET_ADMIN",),
    mounts=(
        Mount(source="weavedb", target="/weavedb"),
        Mount(source="/proc/sys/net", target="/weave/sys/net"),
    ),
    devices=("/dev/net/tun",),
)


def test_container_restarts_and_has_only_listed_capabilities(engine: FakeEngine) -> None:
    own_containers.create_container(engine.client, _SPEC)
    host_config = engine.containers["weave"].host_config
    assert host_config["network_mode"] == "host"
    assert host_config["RestartPolicy"]["Name"] == "always"
    assert (host_config["cap_drop"], host_config["cap_add"]) == (["ALL"], ["NET_ADMIN"])
    assert host_config["binds"] == ["weavedb:/weavedb:rw", "/proc/sys/net:/weave/sys/net:rw"]
    assert host_config["devices"] == ["/dev/net/tun:/dev/net/tun:rwm"]
    assert host_config["log_config"]["Config"]["max-size"]
    assert "privileged" not in host_config
    assert engine.containers["weave"].stop_timeout_s == 10
    assert engine.volumes == {"weavedb"}
    own_containers.create_container(engine.client, replace(_SPEC, name="once", restarts=False))
    assert engine.containers["once"].host_config["RestartPolicy"]["Name"] == "no"


def test_container_can_read_its_files_with_userns_remap() -> None:
    engine = FakeEngine(security_options=("name=seccomp,profile=default", "name=userns"))
    own_containers.create_container(engine.client, _SPEC)
    host_config = engine.containers["weave"].host_config
    assert (host_config["userns_mode"], host_config["cap_add"]) == ("host", ["DAC_OVERRIDE", "NET_ADMIN"])


@pytest.mark.parametrize(
    ("sees_host", "user_options", "expected"),
    [
        (False, [], ["label=disable"]),
        (True, [], ["label=disable", "apparmor=unconfined"]),
        (True, ["label:type:weave_t"], ["apparmor=unconfined", "label:type:weave_t"]),
        (False, ["no-new-privileges"], ["label=disable", "no-new-privileges"]),
    ],
)
def test_selinux_is_disabled_unless_the_user_sets_it(
    engine: FakeEngine, sees_host: bool, user_options: list[str], expected: list[str]
) -> None:
    extra = ExtraOptions(host_config={"SecurityOpt": user_options})
    own_containers.create_container(engine.client, replace(_SPEC, sees_host=sees_host, extra=extra))
    host_config = engine.containers["weave"].host_config
    assert [*host_config["security_opt"], *host_config.get("SecurityOpt", ())] == expected


_READ_ONLY = "error while creating mount source path '/var/lib/weave-discovery': read-only file system"
_SNAP = {"OperatingSystem": "Ubuntu Core 24"}


@pytest.mark.parametrize(
    ("info", "reason", "names_snap"),
    [(_SNAP, _READ_ONLY, True), (_SNAP, "no space left on device", False), ({}, _READ_ONLY, False)],
)
def test_only_a_failed_mount_on_a_snap_is_blamed_on_it(info, reason, names_snap):
    engine = FakeEngine(info=info, start_errors=[reason])
    container_id = own_containers.create_container(engine.client, _SPEC)
    with pytest.raises(DockerError, match=reason) as caught:
        own_containers.start_container(engine.client, container_id, name="weave")
    assert ("Docker is a snap" in str(caught.value.hint)) == names_snap


def test_container_is_removed_if_docker_cannot_write_its_password(monkeypatch):
    engine = FakeEngine(info=_SNAP)
    monkeypatch.setattr(own_containers, "write_file", Mock(side_effect=refusal(_READ_ONLY)))
    with pytest.raises(DockerError, match="read-only file system") as caught:
        own_containers.create_container(engine.client, replace(_SPEC, password=b"secret"))
    assert "Docker is a snap" in caught.value.hint
    assert engine.containers == {}
