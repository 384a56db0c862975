from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.fakes.docker_engine import FakeEngine, FakeImage
from tests.fakes.reporter import FakeReporter
from weave_cli.base.constants import CONTENT_LABEL, image_name
from weave_cli.base.errors import HostError
from weave_cli.base.settings import read_settings
from weave_cli.cli import root
from weave_cli.cli.framework import remote
from weave_cli.deploy.helper.helper_request import HelperRequest
from weave_cli.deploy.image import recipe

Send = Callable[..., tuple[str, dict[str, str]]]


@pytest.fixture
def send(served_engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> Send:
    """Sends a request, and returns the container or image in which it ran, and its environment."""
    served_engine.images = [
        FakeImage("sha256:theirs", image_name(), {CONTENT_LABEL: "another"}),
        FakeImage("sha256:derived", "mine:latest", {CONTENT_LABEL: "c0ffee"}, comment=""),
        FakeImage("sha256:ours", labels={CONTENT_LABEL: "c0ffee"}),
    ]
    runs: list[tuple[str, dict[str, str]]] = []

    def run_in(_: object, destination: str, request: HelperRequest, __: object) -> int:
        runs.append((destination, dict(request.environment)))
        return 0

    def send(*, needs_host: bool) -> tuple[str, dict[str, str]]:
        request = HelperRequest(arguments=("status",), environment={"DOCKER_HOST": "unix:///srv/d.sock"})
        runs.clear()
        remote.run_on_docker_host(
            read_settings(), request, lambda *_: None, FakeReporter(), needs_host=needs_host
        )
        (run,) = runs
        return run

    monkeypatch.setattr(recipe, "content_id", lambda: "c0ffee")
    monkeypatch.setattr("weave_cli.engine.connection.client._read_versions", lambda _: ("28.5.2", "1.51"))
    monkeypatch.setattr(remote, "run_in_helper", run_in)
    monkeypatch.setattr(remote, "run_in_container", run_in)
    return send


def test_requests_to_the_router_run_in_the_plugins_container(served_engine: FakeEngine, send: Send) -> None:
    served_engine.add("weaveplugin", labels={CONTENT_LABEL: "c0ffee"})
    assert send(needs_host=False) == ("weaveplugin", {})


@pytest.mark.parametrize(("content", "status"), [("another", "running"), ("c0ffee", "paused")])
def test_stopped_or_outdated_plugin_is_not_used(
    served_engine: FakeEngine, send: Send, content: str, status: str
) -> None:
    served_engine.add_container("weaveplugin", status=status, labels={CONTENT_LABEL: content})
    assert send(needs_host=False)[0] == "sha256:ours"


def test_commands_for_the_host_run_in_a_helper_container(served_engine: FakeEngine, send: Send) -> None:
    served_engine.add("weaveplugin", labels={CONTENT_LABEL: "c0ffee"})
    assert send(needs_host=True) == ("sha256:ours", {"DOCKER_HOST": "unix:///srv/d.sock"})


def test_image_of_the_same_version_is_used_if_none_can_be_built(
    served_engine: FakeEngine, send: Send, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> str:
        raise HostError("cannot make the image from cpython on darwin")

    monkeypatch.setattr(recipe, "content_id", refuse)
    assert send(needs_host=True)[0] == "sha256:theirs"
    del served_engine.images[0]
    with pytest.raises(HostError, match="lacks image weave-cli") as caught:
        send(needs_host=True)
    assert "weave setup" in (caught.value.hint or "")


@pytest.mark.parametrize(
    ("line", "is_updated", "builds"),
    [
        ("relaunch", True, True),
        ("launch-proxy", True, True),
        ("relaunch", False, False),
        ("relaunch --dry-run", True, False),
        ("relaunch --dry-run", False, False),
        ("stop", True, False),
    ],
)
def test_client_rebuilds_the_image_for_a_launch_after_a_library_update(
    served_engine: FakeEngine, mocker, tmp_path, capsys, line: str, is_updated: bool, builds: bool
) -> None:
    mocker.patch("weave_cli.engine.connection.client._read_versions", return_value=("28.5.2", "1.51"))
    mocker.patch("os.geteuid", return_value=1000)
    mocker.patch.object(remote, "run_in_helper", return_value=0)
    build = mocker.patch("weave_cli.deploy.image.builder.build_image")
    library = tmp_path / "libssl.so"
    library.write_text("1")
    served_engine.images = [image := FakeImage("sha256:0", image_name())]
    image.labels[recipe.LIBRARIES_LABEL] = recipe.describe_libraries([library])
    if is_updated:
        library.write_text("12")
    assert root.run(line.split()) == 0
    assert build.called == builds
    assert ("would be rebuilt" in capsys.readouterr().err) == (is_updated and "--dry-run" in line)
