from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from tests.fakes.docker_engine import FakeEngine, FakeImage
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, open_docker
from weave_cli.engine.container_values import NotRunningError


@pytest.fixture
def api(tmp_path: Path) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as api:
        api.engine.add("box", hostname="box", domainname="weave.local")
        api.engine.add("idle", is_running=False, labels={"role": "db"})
        api.engine.images.append(FakeImage("sha256:1", "registry/here:1.0"))
        api.responses["/version"] = {"ApiVersion": "1.41"}
        api.responses["/containers/text/json"] = b"not JSON"
        for path in ("/containers/odd/json", "/images/odd:1.0/json"):
            api.responses[path], api.statuses[path] = {"message": "something odd"}, 500
        yield api


@pytest.fixture(params=["settings", "client"])
def docker(request: pytest.FixtureRequest, api: FakeDockerApi) -> Iterator[Docker | Settings]:
    if request.param == "client":
        with closing(open_docker(api.settings())) as client:
            yield client
    else:
        yield api.settings()


def test_finds_running_containers(docker: Docker | Settings, api: FakeDockerApi) -> None:
    api.responses["/containers/json"] = [{"Id": api.engine.containers["box"].id}, {"Id": "gone"}]
    (container,) = lookup.list_running(docker)
    assert container.id == api.engine.containers["box"].id
    assert (container.name, container.pid, container.fqdn) == ("box", 7, "box.weave.local")
    assert lookup.get_running(docker, container.id) == container
    ours = lookup.find_our_container(docker, container.id)
    assert ours is not None and ours.is_running and not ours.is_ours


def test_lists_and_filters_containers(docker: Docker | Settings) -> None:
    def names(**query: Any) -> list[str]:
        return [row["Names"][0] for row in lookup.list_container_rows(docker, **query)]

    assert names() == ["/box"]
    assert sorted(names(all=True)) == ["/box", "/idle"]
    assert names(all=True, filters={"label": "role=db"}) == ["/idle"]
    assert names(all=True, filters={"status": ["running", "dead"]}) == ["/box"]


def test_distinguishes_missing_and_stopped_containers(docker: Docker | Settings) -> None:
    assert lookup.find_running(docker, "nobody") is None
    assert lookup.find_running(docker, "idle") is None
    with pytest.raises(DockerError, match=r"^Error: No such container: ../../version$"):
        lookup.get_running(docker, "../../version")
    with pytest.raises(NotRunningError):
        lookup.get_running(docker, "idle")


def test_errors_are_reported(docker: Docker | Settings) -> None:
    with pytest.raises(DockerError, match=r"^cannot inspect container odd: something odd$"):
        lookup.find_running(docker, "odd")
    message = "cannot reach Docker" if isinstance(docker, Settings) else "cannot inspect container text"
    with pytest.raises(DockerError, match=message):
        lookup.find_running(docker, "text")


def test_missing_socket_is_reported(tmp_path: Path) -> None:
    nowhere = read_settings({"DOCKER_HOST": f"unix://{tmp_path}/nowhere"})
    with pytest.raises(DockerError, match="No such file or directory") as caught:
        lookup.find_running(nowhere, "box")
    assert "Is the Docker daemon running?" in (caught.value.hint or "")


def test_finds_images_by_name(docker: Docker | Settings) -> None:
    assert lookup.has_image(docker, "registry/here:1.0")
    assert lookup.find_image_id(docker, "registry/here:1.0") == "sha256:1"
    assert not lookup.has_image(docker, "gone:1.0")
    with pytest.raises(DockerError, match="something odd"):
        lookup.has_image(docker, "odd:1.0")


def test_log_of_a_missing_container_is_empty() -> None:
    assert lookup.read_last_log_lines(FakeEngine().client, "weave", count=3) == []


def test_only_a_damaged_container_is_skipped(docker: Docker | Settings, api: FakeDockerApi) -> None:
    assert lookup.inspect_listed(docker, "odd") is None
    api.statuses["/containers/odd/json"] = 403
    with pytest.raises(DockerError, match="something odd"):
        lookup.inspect_listed(docker, "odd")
