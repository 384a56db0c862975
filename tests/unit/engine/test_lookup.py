from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.docker_api import running_docker
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.engine import lookup
from weave_cli.engine.facts import NotRunning

_BOX = {
    "Id": "1111",
    "Name": "/box",
    "State": {"Status": "running", "Pid": 7},
    "Image": "sha256:0",
    "Config": {"Hostname": "box", "Domainname": "weave.local", "Labels": None},
    "HostConfig": {"NetworkMode": "bridge"},
    "HostsPath": "/x",
}


@pytest.fixture
def settings(tmp_path: Path) -> Iterator[Settings]:
    with running_docker(tmp_path) as api:
        api.responses = {
            "/containers/json": [{"Id": "1111"}, {"Id": "gone"}],
            "/containers/1111/json": _BOX,
            "/containers/idle/json": {**_BOX, "State": {"Status": "exited", "Pid": 0}},
            "/containers/text/json": b"no JSON",
            "/images/here:1.0/json": {"Id": "sha256:1"},
        }
        for odd in ("/containers/odd/json", "/images/odd:1.0/json"):
            api.responses[odd], api.statuses[odd] = {"message": "something odd"}, 500
        yield api.settings()


def test_finds_running_containers(settings: Settings) -> None:
    (found,) = lookup.list_running(settings)
    assert (found.id, found.name, found.pid, found.fqdn) == ("1111", "box", 7, "box.weave.local")
    assert lookup.get_running(settings, "1111") == found
    ours = lookup.find_our_container(settings, "1111")
    assert ours is not None and ours.is_running and not ours.is_ours


def test_distinguishes_missing_and_stopped_containers(settings: Settings) -> None:
    assert lookup.find_running(settings, "nobody") is None
    assert lookup.find_running(settings, "idle") is None
    with pytest.raises(DockerError, match=r"^Error: No such container: ../../version$"):
        lookup.get_running(settings, "../../version")
    with pytest.raises(NotRunning):
        lookup.get_running(settings, "idle")


def test_errors_are_reported(settings: Settings, tmp_path: Path) -> None:
    with pytest.raises(DockerError, match="something odd"):
        lookup.find_running(settings, "odd")
    with pytest.raises(DockerError, match="cannot reach Docker"):
        lookup.find_running(settings, "text")
    nowhere = read_settings({"DOCKER_HOST": f"unix://{tmp_path}/nowhere"})
    with pytest.raises(DockerError, match="No such file or directory") as caught:
        lookup.find_running(nowhere, "box")
    assert "Is the Docker daemon running?" in (caught.value.hint or "")


def test_finds_images_by_name(settings: Settings) -> None:
    assert lookup.has_image(settings, "here:1.0")
    assert not lookup.has_image(settings, "gone:1.0")
    with pytest.raises(DockerError, match="something odd"):
        lookup.has_image(settings, "odd:1.0")
