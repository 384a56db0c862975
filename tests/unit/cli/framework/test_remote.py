from __future__ import annotations

from typing import Any

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base.errors import HostError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework import remote
from weave_cli.deploy.helper_request import HelperRequest

SETTINGS = read_settings({"DOCKER_HOST": "tcp://10.0.0.1:2375"})


class Engine:
    """Fakes the engine's images and plugin container, and records where requests ran."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.images = {"sha256:ours": "c0ffee"}
        self.plugin: dict[str, Any] | None = None
        self.destinations: list[str] = []
        self.environments: list[dict[str, str]] = []
        monkeypatch.setattr(remote, "call", self.call)
        monkeypatch.setattr(remote, "content_id", lambda: "c0ffee")
        monkeypatch.setattr(remote, "run_in_helper", self.run_in)
        monkeypatch.setattr(remote, "run_in_container", self.run_in)

    def call(self, _: object, __: str, path: str) -> tuple[int, Any]:
        if path.startswith("/images"):
            return 200, [{"Id": key} for key, content in self.images.items() if content in path]
        return (404, {}) if self.plugin is None else (200, self.plugin)

    def run_in(self, _: object, destination: str, request: HelperRequest, __: object) -> int:
        self.destinations.append(destination)
        self.environments.append(dict(request.environment))
        return 0

    def start_plugin(self, content: str, status: str = "running") -> None:
        labels = {"works.weave.content": content}
        self.plugin = {"State": {"Status": status}, "Config": {"Labels": labels}}

    def send(self, *, needs_host: bool) -> list[str]:
        request = HelperRequest(words=("status",), environment={"DOCKER_HOST": "unix:///srv/d.sock"})
        remote.run_on_docker_host(SETTINGS, request, lambda *_: None, FakeReporter(), needs_host=needs_host)
        return self.destinations


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Engine:
    return Engine(monkeypatch)


def test_requests_to_the_router_run_in_the_plugins_container(engine: Engine) -> None:
    engine.start_plugin("c0ffee")
    assert engine.send(needs_host=False) == ["weaveplugin"]
    assert engine.environments == [{}]


@pytest.mark.parametrize(("content", "status"), [("another", "running"), ("c0ffee", "paused")])
def test_stopped_or_outdated_plugin_is_not_used(engine: Engine, content: str, status: str) -> None:
    engine.start_plugin(content, status)
    assert engine.send(needs_host=False) == ["sha256:ours"]


def test_commands_for_the_host_run_in_a_helper_container(engine: Engine) -> None:
    engine.start_plugin("c0ffee")
    assert engine.send(needs_host=True) == ["sha256:ours"]
    assert engine.environments == [{"DOCKER_HOST": "unix:///srv/d.sock"}]


def test_image_of_the_same_version_is_used_if_none_can_be_built(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> str:
        raise HostError("cannot make the image from cpython on darwin")

    monkeypatch.setattr(remote, "content_id", refuse)
    engine.images = {"sha256:theirs": "weave-cli%3A"}
    assert engine.send(needs_host=True) == ["sha256:theirs"]
    engine.images = {}
    with pytest.raises(HostError, match="lacks image weave-cli") as caught:
        engine.send(needs_host=True)
    assert "weave setup" in (caught.value.hint or "")


def test_other_architecture_is_refused() -> None:
    remote.check_architecture("amd64", "x86_64")
    remote.check_architecture("", "x86_64")
    with pytest.raises(HostError, match="for amd64, but Docker runs on arm64"):
        remote.check_architecture("arm64", "x86_64")
