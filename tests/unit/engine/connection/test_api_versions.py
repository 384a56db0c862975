"""Clients use the newest tested API version, or the closest one that the engine accepts."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from tests.fakes.until import until
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.cli.framework.completion_queries import query_docker
from weave_cli.daemon.tasks import cancel
from weave_cli.engine import async_client
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection import client as client_module
from weave_cli.engine.connection.client import open_docker, read_engine_facts, read_info
from weave_cli.engine.connection.streams import open_stream
from weave_cli.engine.lookup import find_running

#: The lowest and highest API version of Docker 29 and of Docker 20.10.
_NEWEST: Final = ("1.44", "1.52")
_OLDEST: Final = ("1.12", "1.41")
_FUTURE: Final = ("1.55", "1.60")


def _set_version(api: FakeDockerApi, versions: tuple[str, str], version: str) -> None:
    api.versions = versions
    api.responses["/version"] = {"Version": version, "ApiVersion": versions[1], "MinAPIVersion": versions[0]}
    api.responses["/info"] = {"ServerVersion": version}


@pytest.fixture
def api(tmp_path: Path) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as running:
        running.engine.add("web", hostname="web", host_config={"NetworkMode": "weave"})
        running.responses["/events"] = {"Type": "daemon"}
        yield running


@pytest.mark.parametrize(
    ("versions", "version", "given", "used"),
    [
        (_OLDEST, "20.10.24", "", "1.41"),
        (_NEWEST, "29.0.0", "", "1.51"),
        (_NEWEST, "29.0.0", "1.52", "1.52"),
        (_FUTURE, "33.0.0", "", "1.55"),
    ],
)
def test_every_client_uses_the_same_api_version(
    api: FakeDockerApi, versions: tuple[str, str], version: str, given: str, used: str
) -> None:
    _set_version(api, versions, version)
    settings = api.settings(DOCKER_API_VERSION=given)
    with closing(open_docker(settings)) as client:
        api.requests.clear()
        assert read_engine_facts(client).version == version
        assert find_running(client, "web") == find_running(settings, "web") is not None
    assert read_info(settings) == {"ServerVersion": version}
    with pytest.raises(DockerError, match="page not found"):
        open_stream(settings, "/containers/web/attach")
    assert {path.split("/")[1] for path in api.requests} == {f"v{used}"}


def test_a_refusal_that_names_no_version_leads_to_the_engines_newest(api: FakeDockerApi) -> None:
    _set_version(api, _NEWEST, "29.0.0")
    api.responses["/v1.51/_ping"], api.statuses["/v1.51/_ping"] = {"message": "unsupported"}, 400
    assert open_docker(api.settings()).api_version == "1.52"


def test_an_engine_that_stops_during_the_negotiation_is_unreachable(
    api: FakeDockerApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Commands wait for Docker's restart only after that error."""
    _set_version(api, _NEWEST, "29.0.0")
    monkeypatch.setattr(client_module, "check_engine_version", lambda _: api.path.unlink())
    with pytest.raises(DockerError) as raised:
        open_docker(api.settings())
    assert raised.value.code == Code.DOCKER_UNREACHABLE


@pytest.mark.parametrize("query", [read_info, partial(query_docker, path="/info")], ids=["sdk", "completion"])
@pytest.mark.parametrize(
    ("versions", "sent"),
    [
        (_NEWEST, "1.44 1.51"),
        (_OLDEST, "1.44 1.41 1.41"),
        (("1.50", "1.60"), "1.44 1.51 1.51"),
        (_FUTURE, "1.44 1.55 1.55"),
    ],
)
def test_only_an_engine_that_rejects_the_guess_costs_a_request(
    api: FakeDockerApi, query: Callable[[Settings], object], versions: tuple[str, str], sent: str
) -> None:
    _set_version(api, versions, "any")
    assert query(api.settings()) == query(api.settings()) == {"ServerVersion": "any"}
    assert api.requests == [f"GET /v{version}/info" for version in sent.split()]


def test_a_process_follows_a_change_of_the_engine(api: FakeDockerApi) -> None:
    for versions in (_OLDEST, _NEWEST, _FUTURE, _NEWEST, _OLDEST):
        _set_version(api, versions, "any")
        assert find_running(api.settings(), "web") is not None


def test_a_redirected_first_request_is_repeated(api: FakeDockerApi) -> None:
    _set_version(api, _OLDEST, "20.10.24")
    assert find_running(api.settings(), "/web") is not None  # the name as `docker inspect` prints it


def test_a_request_that_fails_for_another_reason_is_not_repeated(api: FakeDockerApi) -> None:
    read_info(api.settings())
    api.responses["/info"], api.statuses["/info"] = {"message": "bad request"}, 400
    assert read_info(api.settings()) == {}
    assert len(api.requests) == 2


def test_unsupported_api_version_is_reported_with_dockers_message(api: FakeDockerApi) -> None:
    _set_version(api, _NEWEST, "29.0.0")
    settings = api.settings(DOCKER_API_VERSION="1.41")
    message = r"client version 1\.41 is too old\. Minimum supported API version is 1\.44"
    with pytest.raises(DockerError, match=message):
        open_docker(settings)
    with pytest.raises(DockerError, match=message):
        find_running(settings, "web")


async def test_daemon_survives_engine_upgrade_and_downgrade(
    api: FakeDockerApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(async_client, "_MIN_BACKOFF_S", 0.02)
    monkeypatch.setattr(async_client, "_BACKOFF_FACTOR", 1.0)
    client = AsyncDockerClient(api.settings())
    other_threads = set(threading.enumerate())
    subscriptions: list[int] = []
    events_task = asyncio.create_task(
        client.follow_events(lambda: subscriptions.append(1), lambda event: None)
    )
    try:
        for versions, version in (
            (_OLDEST, "20.10.24"),
            (_NEWEST, "29.0.0"),
            (_FUTURE, "33.0.0"),
            (_OLDEST, "20.10.24"),
        ):
            _set_version(api, versions, version)
            count = len(subscriptions)
            # The first new subscription may have started before the version changed.
            await until(lambda count=count: len(subscriptions) > count + 1)  # type: ignore[misc]
            assert (await client.call(read_engine_facts)).version == version
    finally:
        await cancel(events_task)
        # A subscription that outlives the event loop would leave its socket to the garbage collector.
        await until(lambda: set(threading.enumerate()) <= other_threads)
