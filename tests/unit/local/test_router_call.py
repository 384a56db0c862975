from __future__ import annotations

import itertools
import socket
import time
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy.systemd.service_units import UNIT_HEADER
from weave_cli.engine.connection import client
from weave_cli.host.system import systemd
from weave_cli.local import router_call
from weave_cli.local.router_call import RouterStoppedError, call_router, explain_unreachable
from weave_cli.router_api.sync import RouterClient, RouterUnreachableError


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (None, "weave container is not present. Have you launched it?"),
        ("exited", "weave container is not running."),
        ("restarting", "weave container is restarting."),
        ("running", "unreachable"),
    ],
)
def test_unreachable_router_is_explained_by_its_container(
    engine: FakeEngine, status: str | None, message: str
) -> None:
    if status:
        engine.add_ours("weave", status=status)
    assert explain_unreachable(RouterUnreachableError("unreachable"), read_settings({})).message == message


@pytest.mark.parametrize(("status", "calls"), [("running", 3), (None, 1), ("exited", 1), ("restarting", 1)])
def test_starting_router_is_waited_for(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch, status: str | None, calls: int
) -> None:
    if status:
        engine.add_ours("weave", status=status, started_at=datetime.now(UTC).isoformat())
    monkeypatch.setattr(router_call, "_POLL_S", 0)
    attempts = []

    def call(_: RouterClient) -> str:
        attempts.append("again")
        if len(attempts) < 3:
            raise RouterUnreachableError("unreachable") from ConnectionRefusedError()
        return "response"

    if status == "running":
        assert call_router(call, read_settings({})) == "response"
    else:
        with pytest.raises(RouterError, match="weave container is"):
            call_router(call, read_settings({}))
    assert len(attempts) == calls


def test_wait_for_a_starting_router_is_limited(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    engine.add_ours("weave", started_at=datetime.now(UTC).isoformat())
    monkeypatch.setattr(router_call, "_START_TIMEOUT_S", 0)

    def call(_: RouterClient) -> str:
        raise RouterUnreachableError("unreachable") from ConnectionRefusedError()

    with pytest.raises(RouterUnreachableError, match="unreachable"):
        call_router(call, read_settings({}))


@pytest.mark.parametrize(
    ("state", "restarts", "age_s", "calls"),
    [
        ("active", 3, 1, 2),
        ("active", 0, 3600, 1),
        ("activating", 0, 3600, 2),
        ("activating", 1, 1, 1),
        ("inactive", 0, 1, 1),
        ("failed", 0, 1, 1),
    ],
)
def test_service_is_waited_for_only_while_it_starts(
    monkeypatch: pytest.MonkeyPatch, state: str, restarts: int, age_s: int, calls: int
) -> None:
    properties = {"ActiveState": state, "UnitFileState": "enabled", "NRestarts": str(restarts)}
    monkeypatch.setattr(systemd, "read_unit", lambda _: UNIT_HEADER)
    monkeypatch.setattr(systemd, "read_properties", lambda *_: properties)
    monkeypatch.setattr(systemd, "read_start_time", lambda _: time.time() - age_s)
    refused = RouterUnreachableError("unreachable")
    refused.__cause__ = ConnectionRefusedError()
    call = Mock(side_effect=[refused, "response"])
    with suppress(RouterStoppedError):
        call_router(call, read_settings({}))
    assert call.call_count == calls


@pytest.mark.parametrize(("address", "age_s"), [("127.0.0.1:7000", 1), ("172.17.0.1:6784", 3600)])
def test_router_that_listens_elsewhere_is_not_waited_for(
    engine: FakeEngine, address: str, age_s: int
) -> None:
    started_at = datetime.fromtimestamp(time.time() - age_s, UTC).isoformat()
    engine.add_ours("weave", command=(f"--http-addr={address}",), started_at=started_at)
    refused = RouterUnreachableError("unreachable")
    refused.__cause__ = ConnectionRefusedError()
    with pytest.raises(RouterUnreachableError):
        call_router(Mock(side_effect=[refused, "response"]), read_settings({}))


@pytest.fixture
def timeouts(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The time limit of each request to Docker. The requests themselves give up at once."""
    limits: list[float] = []
    get_sdk = client.get_sdk

    def record(settings: Settings, timeout_s: float) -> object:
        limits.append(timeout_s)
        return get_sdk(settings, 0.01)

    monkeypatch.setattr(client, "get_sdk", record)
    return limits


@pytest.fixture
def hung_docker(tmp_path: Path) -> Iterator[Settings]:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "docker.sock"))
        listener.listen()
        yield read_settings({"DOCKER_HOST": f"unix://{tmp_path}/docker.sock"})


def refuse_first_calls(monkeypatch: pytest.MonkeyPatch, docker_age_s: float) -> Mock:
    refused = RouterUnreachableError("unreachable")
    refused.__cause__ = ConnectionRefusedError()
    call = Mock(side_effect=[refused, refused, "response"])
    monkeypatch.setattr(RouterClient, "find_domain", call)
    monkeypatch.setattr(router_call, "list_processes", lambda: [Path("/proc/1")], raising=False)
    monkeypatch.setattr(router_call, "read_name", lambda _: "dockerd", raising=False)
    monkeypatch.setattr(router_call, "read_age", lambda _: docker_age_s, raising=False)
    return call


def test_a_hung_docker_delays_commands_only_briefly(
    hung_docker: Settings, timeouts: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    call = refuse_first_calls(monkeypatch, docker_age_s=3600)
    router_call.wait_for_router(hung_docker)
    assert timeouts == [3]
    with pytest.raises(RouterUnreachableError):
        call_router(call, hung_docker)
    with pytest.raises(DockerError, match="cannot reach Docker"):
        router_call.is_router_down(hung_docker)
    assert timeouts == [3] * 4


@pytest.mark.usefixtures("timeouts")
@pytest.mark.parametrize("docker_age_s", [5, 50])
def test_the_router_is_waited_for_while_docker_starts(
    hung_docker: Settings, monkeypatch: pytest.MonkeyPatch, docker_age_s: float
) -> None:
    clock = itertools.count(step=20)
    monkeypatch.setattr(router_call, "read_steady", lambda: next(clock))
    assert call_router(refuse_first_calls(monkeypatch, docker_age_s), hung_docker) == "response"


@pytest.mark.usefixtures("timeouts")
@pytest.mark.parametrize(("needs_docker", "calls"), [(True, 3), (False, 1)])
def test_only_a_command_that_needs_docker_waits_for_its_slow_start(
    hung_docker: Settings, monkeypatch: pytest.MonkeyPatch, needs_docker: bool, calls: int
) -> None:
    call = refuse_first_calls(monkeypatch, docker_age_s=50)
    router_call.wait_for_router(hung_docker, needs_docker=needs_docker)
    assert call.call_count == calls
