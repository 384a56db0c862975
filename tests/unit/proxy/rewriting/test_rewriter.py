"""Rewriting of API calls, with a fake Docker and no router."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from weave_cli.base.settings import read_settings
from weave_cli.daemon.proxy_options import RewritingOptions
from weave_cli.engine.events import ContainerEvent
from weave_cli.proxy.http.exchange import Exchange, Request, RequestRejectedError, Response, parse_target
from weave_cli.proxy.rewriting.rewriter import ContainerRewriter
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.aio import AsyncRouterClient

Json = dict[str, Any]

_ID = "c" * 64
_NO_ROUTER = "127.0.0.1:1"


@pytest.fixture
def docker(tmp_path: Path) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as api:
        api.responses["/images/busybox/json"] = {"Config": {"Cmd": ["sh"], "Env": ["PATH=/bin"]}}
        api.responses["/images/quiet/json"] = {"Config": {"Cmd": ["sh"], "Env": ["WEAVE_CIDR=none"]}}
        api.responses["/networks/weave"] = {"Driver": "weavemesh"}
        api.responses["/networks/blue"] = {"Driver": "bridge"}
        api.responses["/networks/abcdef"] = {"Driver": "weave"}
        yield api


def _details(*, is_running: bool = False, entrypoint: str = "/w/w") -> Json:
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
    settings = docker.settings(WEAVE_HTTP_ADDR=_NO_ROUTER, DOCKER_BRIDGE="lo")
    router = AsyncRouterClient(_NO_ROUTER)
    rewriter = ContainerRewriter(options or RewritingOptions(), settings, router, RouterMonitor(router))
    try:
        yield rewriter
    finally:
        await rewriter.close()


def _request(method: str, path: str, body: Any = None) -> Request:
    return Request(
        method=method, target=parse_target(path), headers=_NO_HEADERS, body=json.dumps(body).encode()
    )


_NO_HEADERS = Response(status=200).headers


def _intercept(rewriter: ContainerRewriter, request: Request) -> Exchange:
    exchange = rewriter.intercept(request.method, request.target)
    assert exchange is not None
    return exchange


def _create(
    docker: FakeDockerApi, body: Any, options: RewritingOptions | None = None, *, query: str = ""
) -> tuple[Json, Json]:
    """Return the request body that Docker gets and the response body that the client gets."""

    async def create() -> tuple[Json, Json]:
        async with _with_rewriter(docker, options) as rewriter:
            request = _request("POST", f"/v1.41/containers/create?name=web{query}", body)
            exchange = _intercept(rewriter, request)
            forwarded = await exchange.prepare(request)
            response = Response(status=201, body=b'{"Id":"x","Warnings":null}')
            if exchange.buffers_response:
                response = await exchange.finish(response)
            await exchange.close()
            return json.loads(forwarded.body), json.loads(response.body)

    return asyncio.run(create())


@pytest.mark.parametrize(
    ("method", "path", "is_intercepted", "with_rewrite_inspect"),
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
async def test_only_known_calls_are_intercepted(
    docker: FakeDockerApi, method: str, path: str, is_intercepted: bool, with_rewrite_inspect: bool
) -> None:
    for options, expected in (
        (RewritingOptions(), is_intercepted),
        (RewritingOptions(rewrites_inspect=True), with_rewrite_inspect),
    ):
        async with _with_rewriter(docker, options) as rewriter:
            assert (rewriter.intercept(method, parse_target(path)) is not None) == expected


def test_create_adds_wrapper_and_weavedns_while_the_router_is_down(docker: FakeDockerApi) -> None:
    forwarded, reply = _create(docker, {"Image": "busybox", "HostConfig": {"NetworkMode": "bridge"}})
    assert forwarded == {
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
    assert reply == {"Id": "x", "Warnings": None}


def test_without_dns_leaves_name_settings_unchanged(docker: FakeDockerApi) -> None:
    forwarded, _ = _create(docker, {"Image": "busybox"}, RewritingOptions(wants_dns=False))
    assert forwarded == {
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
def test_other_create_requests_are_unchanged(docker: FakeDockerApi, body: Any) -> None:
    assert _create(docker, body) == (body, {"Id": "x", "Warnings": None})


def test_container_on_a_plugin_network_is_skipped_with_a_warning(docker: FakeDockerApi) -> None:
    body: Json = {"Image": "busybox", "HostConfig": {"NetworkMode": "weave"}}
    forwarded, reply = _create(docker, body)
    assert forwarded == body
    (warning,) = reply["Warnings"]
    assert "network weave is served by weave's network plugin" in warning
    _, reply = _create(docker, {**body, "Env": ["WEAVE_CIDR=none"]})
    assert reply["Warnings"] is None


@pytest.mark.parametrize("mode", ["", "bridge", "blue"])
@pytest.mark.parametrize("network", ["weave", "abcdef"])
def test_plugin_network_is_detected_in_endpoints_config(
    docker: FakeDockerApi, mode: str, network: str
) -> None:
    endpoints: Json = {"blue": {}, network: None}
    body = {
        "Image": "busybox",
        "Env": ["WEAVE_CIDR=net:default"],
        "HostConfig": {"NetworkMode": mode},
        "NetworkingConfig": {"EndpointsConfig": endpoints},
    }
    forwarded, reply = _create(docker, body)
    assert forwarded == body
    (warning,) = reply["Warnings"]
    assert f"network {network} is served by weave's network plugin" in warning


def test_container_on_another_network_is_attached_only_with_an_address(docker: FakeDockerApi) -> None:
    body: Json = {
        "Image": "busybox",
        "HostConfig": {"NetworkMode": "blue"},
        "NetworkingConfig": {"EndpointsConfig": {"blue": {"Aliases": ["db"]}}},
    }
    forwarded, reply = _create(docker, {**body, "Env": ["WEAVE_CIDR=net:default"]})
    assert forwarded["Entrypoint"] == ["/w/w"] and forwarded["HostConfig"]["NetworkMode"] == "blue"
    assert reply["Warnings"] is None
    for plain_body in (body, {**body, "Env": ["WEAVE_CIDR="]}):
        forwarded, reply = _create(docker, plain_body)
        assert forwarded == plain_body
        (warning,) = reply["Warnings"]
        assert "on network blue" in warning and "'-e WEAVE_CIDR=net:default'" in warning


def test_address_with_host_network_causes_a_warning(docker: FakeDockerApi) -> None:
    body = {"Image": "busybox", "Env": ["WEAVE_CIDR=net:default"], "HostConfig": {"NetworkMode": "host"}}
    forwarded, reply = _create(docker, body)
    assert forwarded == body
    (warning,) = reply["Warnings"]
    assert "WEAVE_CIDR has no effect with --net=host" in warning


def test_image_is_inspected_for_the_containers_platform(docker: FakeDockerApi) -> None:
    """A multi-platform image may have a different entrypoint for each platform."""
    query = "?platform=%7B%22os%22%3A%20%22linux%22%2C%20%22architecture%22%3A%20%22arm64%22%7D"
    arm = {"Config": {"Entrypoint": ["/arm"]}, "Architecture": "arm64"}
    docker.responses[f"/images/busybox/json{query}"] = arm
    forwarded, _ = _create(docker, {"Image": "busybox"}, query="&platform=linux%2Faarch64")
    assert forwarded["Entrypoint"] == ["/w/w", "/arm"]

    docker.responses[f"/images/busybox/json{query}"] = {**arm, "Architecture": "amd64"}
    forwarded, reply = _create(docker, {"Image": "busybox"}, query="&platform=arm64")
    assert forwarded == {"Image": "busybox"}, "better without the network than with the wrong program"
    (warning,) = reply["Warnings"]
    assert "cannot inspect the image for arm64" in warning


@pytest.mark.parametrize("env", ["WEAVE_CIDR=none", "A=b"])
def test_wrapper_in_the_image_is_removed_for_a_skipped_container(docker: FakeDockerApi, env: str) -> None:
    """The image was committed from a proxied container, bypassing the proxy."""
    docker.responses["/images/made/json"] = {"Config": {"Entrypoint": ["/w/w", "/entry"], "Cmd": ["run"]}}
    body = {"Image": "made", "Env": [env], "HostConfig": {"NetworkMode": "weave"}}
    forwarded, _ = _create(docker, body)
    assert forwarded == {**body, "Entrypoint": ["/entry"], "Cmd": ["run"]}


def test_invalid_address_is_rejected_at_creation(docker: FakeDockerApi) -> None:
    with pytest.raises(
        RequestRejectedError, match=r"WEAVE_CIDR: invalid CIDR address: 10\.2\.1\.1"
    ) as rejected:
        _create(docker, {"Image": "busybox", "Env": ["WEAVE_CIDR=10.2.1.1"]})
    assert rejected.value.status == 400


def test_image_inspect_error_rejects_the_request(docker: FakeDockerApi) -> None:
    """Otherwise the container would start without its network, or not at all."""
    docker.responses["/images/busybox/json"] = {"message": "the disk is gone"}
    docker.statuses["/images/busybox/json"] = 500
    with pytest.raises(RequestRejectedError, match=r"cannot inspect image busybox: the disk is gone"):
        _create(docker, {"Image": "busybox"})


def test_network_inspect_error_is_ignored(docker: FakeDockerApi) -> None:
    docker.statuses["/networks/weave"] = 500
    body = {"Image": "busybox", "HostConfig": {"NetworkMode": "weave"}}
    assert _create(docker, body) == (body, {"Id": "x", "Warnings": None})


async def test_start_of_an_unproxied_container_is_unchanged(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _details(entrypoint="/bin/sh")
    async with _with_rewriter(docker) as rewriter:
        for name in ("web", "absent"):
            request = _request("POST", f"/containers/{name}/start")
            exchange = _intercept(rewriter, request)
            assert await exchange.prepare(request) is request and not exchange.buffers_response
            await exchange.close()


async def test_missing_program_is_reported_like_docker_does(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = docker.responses[f"/containers/{_ID}/json"] = _details()
    async with _with_rewriter(docker) as rewriter:
        request = _request("POST", "/containers/web/start")
        exchange = _intercept(rewriter, request)
        await exchange.prepare(request)
        assert exchange.buffers_response
        finishing = asyncio.create_task(exchange.finish(Response(status=204)))
        await asyncio.sleep(0)
        rewriter.on_event(ContainerEvent(action="die", container_id=_ID, exit_status=127))
        with pytest.raises(
            RequestRejectedError, match=r'^exec: "foo": executable file not found in \$PATH$'
        ) as rejected:
            await finishing
        assert rejected.value.status == 400
        await exchange.close()
    assert f"POST /v1.51/containers/{_ID}/stop?t=0" in docker.requests, "its restart policy must not apply"


async def test_commit_removes_the_wrapper(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _details()
    docker.responses["/containers/other/json"] = _details(entrypoint="/entry")
    async with _with_rewriter(docker) as rewriter:
        request = _request("POST", "/commit?container=web&repo=image")
        forwarded = await _intercept(rewriter, request).prepare(request)
        assert json.loads(forwarded.body) == {"Entrypoint": [], "Cmd": ["foo"]}
        assert forwarded.headers.get("Content-Type") == "application/json"
        for name in ("other", "nosuch"):
            request = _request("POST", f"/commit?container={name}")
            assert await _intercept(rewriter, request).prepare(request) == request


async def test_failed_start_response_is_unchanged(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _details()
    async with _with_rewriter(docker) as rewriter:
        for status in (304, 404, 409, 500):
            request = _request("POST", "/containers/web/start")
            exchange = _intercept(rewriter, request)
            await exchange.prepare(request)
            response = Response(status=status, body=b"x")
            assert await exchange.finish(response) is response
            await exchange.close()


async def test_inspect_and_list_hide_the_wrapper(docker: FakeDockerApi) -> None:
    async with _with_rewriter(docker, RewritingOptions(rewrites_inspect=True)) as rewriter:
        for path, body, field in (
            ("/containers/web/json", _details(), "Path"),
            ("/containers/json", [{"Command": "/w/w foo"}], "Command"),
        ):
            request = _request("GET", path)
            exchange = _intercept(rewriter, request)
            assert await exchange.prepare(request) is request and exchange.buffers_response
            response = await exchange.finish(Response(status=200, body=json.dumps(body).encode()))
            document = json.loads(response.body)
            assert (document[0] if isinstance(document, list) else document)[field] == "foo"
            for other in (Response(status=404, body=b"x"), Response(status=200, body=b"nonsense")):
                assert await exchange.finish(other) is other


async def test_exec_in_a_stopped_container_is_forwarded(docker: FakeDockerApi) -> None:
    docker.responses["/containers/web/json"] = _details()
    async with _with_rewriter(docker) as rewriter:
        for name in ("web", "absent"):
            request = _request("POST", f"/containers/{name}/exec", {"Cmd": ["x"]})
            exchange = _intercept(rewriter, request)
            assert await exchange.prepare(request) is request
            assert not exchange.buffers_response


async def test_request_is_forwarded_if_docker_is_down(tmp_path: Path) -> None:
    """The relay then reports that Docker is unreachable."""
    absent = FakeDockerApi(tmp_path / "absent.sock")
    async with _with_rewriter(absent) as rewriter:
        request = _request("POST", "/containers/web/start")
        exchange = _intercept(rewriter, request)
        assert await exchange.prepare(request) is request
    assert read_settings({}).docker_url
