"""Calls as they go through those who look after them: before a Docker, and a router that is not there."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from tests.fakes.until import until
from weave_cli.base.settings import read_settings
from weave_cli.engine.events import ContainerEvent
from weave_cli.proxy.http.exchange import Answer, Exchange, Refusal, Request, parse_target
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.rewriting import rewriter as room
from weave_cli.proxy.rewriting.rewriter import ContainerRewriter

Json = dict[str, Any]

_ID = "c" * 64
_NOBODY = "127.0.0.1:1"


@pytest.fixture
def docker(tmp_path: Path) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as api:
        api.responses["/images/busybox/json"] = {"Config": {"Cmd": ["sh"], "Env": ["PATH=/bin"]}}
        api.responses["/images/quiet/json"] = {"Config": {"Cmd": ["sh"], "Env": ["WEAVE_CIDR=none"]}}
        api.responses["/networks/weave"] = {"Driver": "weavemesh"}
        api.responses["/networks/blue"] = {"Driver": "bridge"}
        api.responses["/networks/abcdef"] = {"Driver": "weave"}
        yield api


def _facts(*, is_running: bool = False, entrypoint: str = "/w/w") -> Json:
    return {
        "Id": _ID,
        "Path": entrypoint,
        "Args": ["foo"],
        "State": {"Running": is_running, "Pid": 0},
        "Config": {"Entrypoint": [entrypoint], "Cmd": ["foo"]},
        "HostConfig": {"NetworkMode": "default"},
    }


@asynccontextmanager
async def _with_rewriter(
    docker: FakeDockerApi, options: RewritingOptions | None = None
) -> AsyncIterator[ContainerRewriter]:
    settings = docker.settings(WEAVE_HTTP_ADDR=_NOBODY, DOCKER_BRIDGE="lo")
    rewriter = ContainerRewriter(options or RewritingOptions(), settings, _NOBODY)
    try:
        yield rewriter
    finally:
        await rewriter.close()


def _request(method: str, path: str, body: Any = None) -> Request:
    return Request(
        method=method, target=parse_target(path), headers=_NO_HEADERS, body=json.dumps(body).encode()
    )


_NO_HEADERS = Answer(status=200).headers


def _wanted(rewriter: ContainerRewriter, request: Request) -> Exchange:
    found = rewriter.wants(request.method, request.target)
    assert found is not None
    return found


def _create(
    docker: FakeDockerApi, body: Any, options: RewritingOptions | None = None, *, query: str = ""
) -> tuple[Json, Json]:
    """What Docker is asked, and what the client is answered."""

    async def create() -> tuple[Json, Json]:
        async with _with_rewriter(docker, options) as rewriter:
            request = _request("POST", f"/v1.41/containers/create?name=web{query}", body)
            exchange = _wanted(rewriter, request)
            asked = await exchange.prepare(request)
            answer = Answer(status=201, body=b'{"Id":"x","Warnings":null}')
            if exchange.holds_answer:
                answer = await exchange.conclude(answer)
            await exchange.close()
            return json.loads(asked.body), json.loads(answer.body)

    return asyncio.run(create())


@pytest.mark.parametrize(
    ("method", "path", "is_wanted", "is_wanted_for_inspect"),
    [
        ("POST", "/containers/create", True, True),
        ("POST", "/v1.24/containers/create?name=x", True, True),
        ("POST", "/v1.51/containers/web/start", True, True),
        ("POST", "/v1.51/containers/web/restart?t=1", True, True),
        ("POST", "/containers/web/exec", True, True),
        ("POST", "/v1.41/commit?container=web", True, True),
        ("GET", "/v1.41/containers/web/json?size=1", False, True),
        ("GET", "/v1.41/containers/json?all=1", False, True),
        ("GET", "/containers/create", False, False),
        ("POST", "/containers/web/stop", False, False),
        ("POST", "/containers/web/json", False, False),
        ("POST", "/exec/web/start", False, False),
        ("GET", "/containers/web/logs", False, False),
        ("POST", "/images/create", False, False),
    ],
)
async def test_calls_that_nobody_knows_pass(
    docker: FakeDockerApi, method: str, path: str, is_wanted: bool, is_wanted_for_inspect: bool
) -> None:
    for options, expected in (
        (RewritingOptions(), is_wanted),
        (RewritingOptions(rewrites_inspect=True), is_wanted_for_inspect),
    ):
        async with _with_rewriter(docker, options) as rewriter:
            assert (rewriter.wants(method, parse_target(path)) is not None) == expected


def test_610_a_new_container_waits_and_has_weavedns_while_the_router_is_away(docker: FakeDockerApi) -> None:
    asked, answered = _create(docker, {"Image": "busybox", "HostConfig": {"NetworkMode": "bridge"}})
    assert asked == {
        "Image": "busybox",
        "Entrypoint": ["/w/w"],
        "Cmd": ["sh"],
        "Hostname": "web",
        "Domainname": "weave.local",
        "HostConfig": {
            "NetworkMode": "bridge",
            "Binds": ["weavewait:/w:ro,nocopy"],
            "Dns": ["127.0.0.1"],
            "DnsSearch": ["."],
        },
    }
    assert answered == {"Id": "x", "Warnings": None}


def test_630_without_dns_nothing_of_names_is_changed(docker: FakeDockerApi) -> None:
    asked, _ = _create(docker, {"Image": "busybox"}, RewritingOptions(wants_dns=False))
    assert asked == {
        "Image": "busybox",
        "Entrypoint": ["/w/w"],
        "Cmd": ["sh"],
        "HostConfig": {"Binds": ["weavewait:/w:ro,nocopy"]},
    }


@pytest.mark.parametrize(
    "body",
    [
        {"Image": "absent"},
        {"Image": "quiet"},
        {"Image": "busybox", "Env": ["WEAVE_CIDR=none"]},
        {"Image": "busybox", "HostConfig": {"NetworkMode": "host"}},
        {"Image": "busybox", "HostConfig": {"NetworkMode": "blue"}, "Env": ["WEAVE_CIDR=none"]},
        {"Image": "busybox", "HostConfig": {"NetworkMode": "absent"}},
        {"Image": "busybox", "Entrypoint": [""]},
        {"Image": 7},
        {"Image": "busybox", "HostConfig": {"Mounts": 7}},
        ["nonsense"],
        None,
    ],
)
def test_660_other_containers_are_docker_alone(docker: FakeDockerApi, body: Any) -> None:
    assert _create(docker, body) == (body, {"Id": "x", "Warnings": None})


def test_a_container_on_a_network_of_the_plugins_is_left_to_it_with_a_warning(docker: FakeDockerApi) -> None:
    body: Json = {"Image": "busybox", "HostConfig": {"NetworkMode": "weave"}}
    asked, answered = _create(docker, body)
    assert asked == body
    (warning,) = answered["Warnings"]
    assert "network weave is served by weave's network plugin" in warning
    _, answered = _create(docker, {**body, "Env": ["WEAVE_CIDR=none"]})
    assert answered["Warnings"] is None


@pytest.mark.parametrize("mode", ["", "bridge", "blue"])
@pytest.mark.parametrize("network", ["weave", "abcdef"])
def test_a_network_of_the_plugin_counts_wherever_it_stands(
    docker: FakeDockerApi, mode: str, network: str
) -> None:
    endpoints: Json = {"blue": {}, network: None}
    body = {
        "Image": "busybox",
        "Env": ["WEAVE_CIDR=net:default"],
        "HostConfig": {"NetworkMode": mode},
        "NetworkingConfig": {"EndpointsConfig": endpoints},
    }
    asked, answered = _create(docker, body)
    assert asked == body
    (warning,) = answered["Warnings"]
    assert f"network {network} is served by weave's network plugin" in warning


def test_a_container_on_another_network_is_attached_with_an_address(docker: FakeDockerApi) -> None:
    body: Json = {
        "Image": "busybox",
        "HostConfig": {"NetworkMode": "blue"},
        "NetworkingConfig": {"EndpointsConfig": {"blue": {"Aliases": ["db"]}}},
    }
    asked, answered = _create(docker, {**body, "Env": ["WEAVE_CIDR=net:default"]})
    assert asked["Entrypoint"] == ["/w/w"] and asked["HostConfig"]["NetworkMode"] == "blue"
    assert answered["Warnings"] is None
    for without in (body, {**body, "Env": ["WEAVE_CIDR="]}):
        asked, answered = _create(docker, without)
        assert asked == without
        (warning,) = answered["Warnings"]
        assert "on network blue" in warning and "'-e WEAVE_CIDR=net:default'" in warning


def test_an_address_without_a_network_namespace_is_told(docker: FakeDockerApi) -> None:
    body = {"Image": "busybox", "Env": ["WEAVE_CIDR=net:default"], "HostConfig": {"NetworkMode": "host"}}
    asked, answered = _create(docker, body)
    assert asked == body
    (warning,) = answered["Warnings"]
    assert "WEAVE_CIDR has no effect with --net=host" in warning


def test_an_image_is_asked_for_the_platform_of_the_container(docker: FakeDockerApi) -> None:
    """An image may be there for several, with programs of their own."""
    wanted = "?platform=%7B%22os%22%3A%20%22linux%22%2C%20%22architecture%22%3A%20%22arm64%22%7D"
    arm = {"Config": {"Entrypoint": ["/arm"]}, "Architecture": "arm64"}
    docker.responses[f"/images/busybox/json{wanted}"] = arm
    asked, _ = _create(docker, {"Image": "busybox"}, query="&platform=linux%2Faarch64")
    assert asked["Entrypoint"] == ["/w/w", "/arm"]

    docker.responses[f"/images/busybox/json{wanted}"] = {**arm, "Architecture": "amd64"}
    asked, answered = _create(docker, {"Image": "busybox"}, query="&platform=arm64")
    assert asked == {"Image": "busybox"}, "better without the network than with the wrong program"
    (warning,) = answered["Warnings"]
    assert "how the image starts on arm64" in warning


@pytest.mark.parametrize("env", ["WEAVE_CIDR=none", "A=b"])
def test_an_image_that_waits_for_the_proxy_starts_without_it(docker: FakeDockerApi, env: str) -> None:
    """Committed without the proxy from one of its containers."""
    docker.responses["/images/made/json"] = {"Config": {"Entrypoint": ["/w/w", "/entry"], "Cmd": ["run"]}}
    body = {"Image": "made", "Env": [env], "HostConfig": {"NetworkMode": "weave"}}
    asked, _ = _create(docker, body)
    assert asked == {**body, "Entrypoint": ["/entry"], "Cmd": ["run"]}


def test_bad_addresses_are_refused_before_there_is_a_container(docker: FakeDockerApi) -> None:
    with pytest.raises(Refusal, match=r"WEAVE_CIDR: invalid CIDR address: 10\.2\.1\.1") as refused:
        _create(docker, {"Image": "busybox", "Env": ["WEAVE_CIDR=10.2.1.1"]})
    assert refused.value.status == 400


def test_an_image_that_docker_cannot_tell_of_is_not_taken_for_none(docker: FakeDockerApi) -> None:
    """The container would begin without its network, or never."""
    docker.responses["/images/busybox/json"] = {"message": "the disk is gone"}
    docker.statuses["/images/busybox/json"] = 500
    with pytest.raises(Refusal, match=r"Docker cannot tell of /images/busybox/json: the disk is gone"):
        _create(docker, {"Image": "busybox"})


def test_a_network_that_docker_cannot_tell_of_is_no_reason_to_refuse(docker: FakeDockerApi) -> None:
    docker.statuses["/networks/weave"] = 500
    body = {"Image": "busybox", "HostConfig": {"NetworkMode": "weave"}}
    assert _create(docker, body) == (body, {"Id": "x", "Warnings": None})


async def test_the_start_of_another_container_passes(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _facts(entrypoint="/bin/sh")
    async with _with_rewriter(docker) as rewriter:
        for name in ("web", "absent"):
            request = _request("POST", f"/containers/{name}/start")
            exchange = _wanted(rewriter, request)
            assert await exchange.prepare(request) is request and not exchange.holds_answer
            await exchange.close()


async def test_610_a_program_that_is_not_there_is_told_as_docker_does(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = docker.responses[f"/containers/{_ID}/json"] = _facts()
    async with _with_rewriter(docker) as rewriter:
        request = _request("POST", "/containers/web/start")
        exchange = _wanted(rewriter, request)
        await exchange.prepare(request)
        assert exchange.holds_answer
        concluding = asyncio.create_task(exchange.conclude(Answer(status=204)))
        await asyncio.sleep(0)
        rewriter.on_event(ContainerEvent(action="die", container_id=_ID, exit_status=127))
        with pytest.raises(Refusal, match=r'^exec: "foo": executable file not found in \$PATH$') as refused:
            await concluding
        assert refused.value.status == 400
        await exchange.close()
    assert f"POST /containers/{_ID}/stop?t=0" in docker.requests, "its restart policy must not go on"


async def test_an_image_of_a_container_runs_where_there_is_no_proxy(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _facts()
    docker.responses["/containers/other/json"] = _facts(entrypoint="/entry")
    async with _with_rewriter(docker) as rewriter:
        request = _request("POST", "/commit?container=web&repo=image")
        asked = await _wanted(rewriter, request).prepare(request)
        assert json.loads(asked.body) == {"Entrypoint": [], "Cmd": ["foo"]}
        assert asked.headers.get("Content-Type") == "application/json"
        for name in ("other", "nosuch"):
            request = _request("POST", f"/commit?container={name}")
            assert await _wanted(rewriter, request).prepare(request) == request


async def test_what_docker_answers_to_a_start_that_it_refuses_is_passed_on(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _facts()
    async with _with_rewriter(docker) as rewriter:
        for status in (304, 404, 409, 500):
            request = _request("POST", "/containers/web/start")
            exchange = _wanted(rewriter, request)
            await exchange.prepare(request)
            answer = Answer(status=status, body=b"x")
            assert await exchange.conclude(answer) is answer
            await exchange.close()


async def test_605_inspect_and_list_show_no_trace(docker: FakeDockerApi) -> None:
    async with _with_rewriter(docker, RewritingOptions(rewrites_inspect=True)) as rewriter:
        for path, body, field in (
            ("/containers/web/json", _facts(), "Path"),
            ("/containers/json", [{"Command": "/w/w foo"}], "Command"),
        ):
            request = _request("GET", path)
            exchange = _wanted(rewriter, request)
            assert await exchange.prepare(request) is request and exchange.holds_answer
            answer = await exchange.conclude(Answer(status=200, body=json.dumps(body).encode()))
            found = json.loads(answer.body)
            assert (found[0] if isinstance(found, list) else found)[field] == "foo"
            for other in (Answer(status=404, body=b"x"), Answer(status=200, body=b"nonsense")):
                assert await exchange.conclude(other) is other


async def test_exec_in_a_container_that_does_not_run_is_dockers_to_refuse(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _facts()
    async with _with_rewriter(docker) as rewriter:
        for name in ("web", "absent"):
            request = _request("POST", f"/containers/{name}/exec", {"Cmd": ["x"]})
            exchange = _wanted(rewriter, request)
            assert await exchange.prepare(request) is request
            assert not exchange.holds_answer


async def test_without_docker_calls_go_to_it_all_the_same(tmp_path: Path) -> None:
    """So that its absence is told by whoever passes the call."""
    absent = FakeDockerApi(tmp_path / "absent.sock")
    async with _with_rewriter(absent) as rewriter:
        request = _request("POST", "/containers/web/start")
        exchange = _wanted(rewriter, request)
        assert await exchange.prepare(request) is request
    assert read_settings({}).docker_place


async def test_containers_that_docker_cannot_list_at_first_are_found_all_the_same(
    docker: FakeDockerApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No event will tell of them: a container that waits would wait for ever."""
    monkeypatch.setattr(room, "_LOOK_AGAIN_S", 0.01)
    docker.responses["/containers/json"] = {"message": "too busy"}
    docker.statuses["/containers/json"] = 500
    async with _with_rewriter(docker) as rewriter:
        rewriter.on_subscribed()
        await until(lambda: docker.requests.count("GET /containers/json") > 1)
        docker.responses["/containers/json"] = [{"Id": _ID, "Command": "/w/w sleep"}]
        del docker.statuses["/containers/json"]
        await until(lambda: f"GET /containers/{_ID}/json" in docker.requests)
