from __future__ import annotations

import gc
import warnings
from dataclasses import replace

import docker
import pytest
import requests
from docker.errors import DockerException

from tests.fakes.docker_client import refusal
from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import read_settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.extra_options import ExtraOptions
from weave_cli.deploy.specs import ContainerSpec, Mount
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import check_engine_version, docker_errors, open_docker

_SPEC = ContainerSpec(
    name="weave",
    component="router",
    image="weave-cli:1",
    command=("python",),
    environment=(),
    capabilities=("NET_ADMIN",),
    mounts=(
        Mount(source="weavedb", target="/weavedb"),
        Mount(source="/proc/sys/net", target="/weave/sys/net"),
    ),
    devices=("/dev/net/tun",),
)


@pytest.fixture
def engine() -> FakeEngine:
    return FakeEngine()


def test_container_restarts_and_has_only_listed_capabilities(engine: FakeEngine) -> None:
    own_containers.create_container(engine.client, _SPEC)
    made = engine.containers["weave"].host_config
    assert made["network_mode"] == "host"
    assert made["restart_policy"]["Name"] == "always"
    assert (made["cap_drop"], made["cap_add"]) == (["ALL"], ["NET_ADMIN"])
    assert made["binds"] == ["weavedb:/weavedb:rw", "/proc/sys/net:/weave/sys/net:rw"]
    assert made["devices"] == ["/dev/net/tun:/dev/net/tun:rwm"]
    assert made["log_config"]["Config"]["max-size"]
    assert "privileged" not in made
    assert engine.containers["weave"].stop_timeout_s == 10
    assert engine.volumes == {"weavedb"}
    own_containers.create_container(engine.client, replace(_SPEC, name="once", restarts=False))
    assert engine.containers["once"].host_config["restart_policy"]["Name"] == "no"


def test_container_can_read_its_files_with_userns_remap() -> None:
    engine = FakeEngine(security_options=("name=seccomp,profile=default", "name=userns"))
    own_containers.create_container(engine.client, _SPEC)
    made = engine.containers["weave"].host_config
    assert (made["userns_mode"], made["cap_add"]) == ("host", ["DAC_OVERRIDE", "NET_ADMIN"])


@pytest.mark.parametrize(
    ("sees_host", "operators", "made"),
    [
        (False, [], ["label=disable"]),
        (True, [], ["label=disable", "apparmor=unconfined"]),
        (True, ["label:type:weave_t"], ["apparmor=unconfined", "label:type:weave_t"]),
        (False, ["no-new-privileges"], ["label=disable", "no-new-privileges"]),
    ],
)
def test_selinux_is_disabled_unless_the_user_sets_it(
    engine: FakeEngine, sees_host: bool, operators: list[str], made: list[str]
) -> None:
    extra = ExtraOptions(host_config={"SecurityOpt": operators})
    own_containers.create_container(engine.client, replace(_SPEC, sees_host=sees_host, extra=extra))
    found = engine.containers["weave"].host_config
    assert [*found["security_opt"], *found.get("SecurityOpt", ())] == made


def test_stale_endpoint_is_disconnected_by_name(engine: FakeEngine) -> None:
    engine.add_network("mine", "weavemesh", {"ep-1234": "web", "abc": "db"})
    network = networks.find_our_network(engine.client, "mine")
    assert network is not None
    for attached in network.attached:
        networks.disconnect(engine.client, network, attached)
    assert engine.calls == ["disconnect abc", "disconnect web"]
    for attached in network.attached:  # and again, when there is nothing left
        networks.disconnect(engine.client, network, attached)


def test_log_of_a_missing_container_is_empty() -> None:
    assert lookup.read_last_log_lines(FakeEngine().client, "weave", count=3) == []


@pytest.mark.parametrize("version", ["19.03.15", "1.13.1", "20.9"])
def test_old_engine_is_refused(version: str) -> None:
    with pytest.raises(DockerError, match=version) as caught:
        check_engine_version(version)
    assert "20.10" in (caught.value.hint or "")


@pytest.mark.parametrize("version", ["20.10.24+dfsg1", "28.5.2", "dev", ""])
def test_new_and_unknown_engines_are_accepted(version: str) -> None:
    check_engine_version(version)


@pytest.mark.parametrize("where", ["tcp://:99999", "tcp://there:port", "tcp://[::1"])
def test_invalid_docker_host_is_reported(where: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", where)
    with pytest.raises(DockerError) as caught:
        open_docker(read_settings())
    assert caught.value.message.startswith(f"cannot reach Docker at {where}: ")
    assert "DOCKER_HOST" in (caught.value.hint or "")


def test_engine_too_old_for_the_sdk_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(docker.APIClient, "_retrieve_server_version", lambda _: "1.23")
    with pytest.raises(DockerError, match="too old") as caught:
        open_docker(read_settings())
    assert "20.10" in (caught.value.hint or "")


def test_unreachable_docker_is_reported_with_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
    message = hint = ""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)  # the SDK leaves the socket to the collector
        try:
            open_docker(read_settings())
        except DockerError as error:
            message, hint = error.message, error.hint or ""
        gc.collect()
    assert message == "cannot reach Docker at unix:///nonexistent/docker.sock: No such file or directory"
    assert "running" in hint


@pytest.mark.parametrize(
    ("raised", "message"),
    [
        (refusal("no space left"), "cannot act: no space left"),
        (requests.ReadTimeout(), "cannot act: Docker did not respond within 180 s"),
        (DockerException("odd\nand more"), "cannot act: odd"),
    ],
)
def test_sdk_errors_become_one_line(raised: Exception, message: str) -> None:
    with pytest.raises(DockerError) as caught, docker_errors("act"):
        raise raised
    assert caught.value.message == message
