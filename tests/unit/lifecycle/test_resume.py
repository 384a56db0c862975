from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine, FakeImage
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from tests.unit.lifecycle.plans import apply, plan_stop
from weave_cli.base.constants import CONTENT_LABEL, PASSWORD_FILE, image_name
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy.helper import resume_container
from weave_cli.engine.lookup import find_our_container
from weave_cli.lifecycle.resume import resume
from weave_cli.lifecycle.session import Session

_RECORD = "/weave/resume"


@pytest.fixture
def settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Settings:
    monkeypatch.setattr("weave_cli.base.lock._PATH", tmp_path / "lock")
    return read_settings({})


@pytest.fixture
def engine() -> FakeEngine:
    """An engine with a running router that has a password, and a running proxy of another build."""
    engine = FakeEngine()
    router = engine.add_ours("weave", command=["router", "--port=7000"], image="weave-cli:1")
    router.files[PASSWORD_FILE] = (0o600, b"secret\n")
    engine.add_ours("weaveproxy", command=["proxy"]).labels[CONTENT_LABEL] = "other"
    return engine


def stop_all(engine: FakeEngine, settings: Settings) -> None:
    apply(plan_stop, engine, settings)


def test_stop_leaves_a_resumer_that_commands_ignore(engine: FakeEngine, settings: Settings) -> None:
    stop_all(engine, settings)
    assert [(container.name, container.status) for container in engine.containers.values()] == [
        ("weave", "created")
    ]
    assert engine.containers["weave"].files[_RECORD][0] == 0o600
    assert find_our_container(engine.client, "weave") is None
    stop_all(engine, settings)
    assert list(engine.containers) == ["weave"], "a second stop keeps it"


@pytest.fixture
def start_resumer(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Callable[[], None]:
    def start() -> None:
        (tmp_path / "resume").write_bytes(engine.containers["weave"].files[_RECORD][1])
        monkeypatch.setattr(resume_container, "_RECORD", tmp_path / "resume")
        resume(Session(engine.client, make_fake_host(engine), settings, FakeReporter()))

    return start


def test_resumer_restarts_the_stopped_daemons(
    engine: FakeEngine, settings: Settings, start_resumer: Callable[[], None]
) -> None:
    stop_all(engine, settings)
    start_resumer()
    assert {name: (container.status, container.command) for name, container in engine.containers.items()} == {
        "weave": ("running", ["router", "--port=7000"]),
        "weaveproxy": ("running", ["proxy"]),
    }
    assert engine.containers["weave"].files[PASSWORD_FILE][1] == b"secret\n"


def test_stop_without_router_leaves_nothing(engine: FakeEngine, settings: Settings) -> None:
    del engine.containers["weave"]
    stop_all(engine, settings)
    assert engine.containers == {}


def test_record_has_no_hostname(engine: FakeEngine, settings: Settings) -> None:
    """Docker refuses a host name for a container on the host's network."""
    engine.containers["weave"].hostname = "host1"
    stop_all(engine, settings)
    (router, _) = json.loads(engine.containers["weave"].files[_RECORD][1])
    assert "Hostname" not in router["config"]


def test_different_build_is_resumed_with_its_own_image(
    engine: FakeEngine, settings: Settings, start_resumer: Callable[[], None]
) -> None:
    router = engine.containers["weave"]
    router.image, router.labels[CONTENT_LABEL] = image_name(), "other"
    engine.images.append(FakeImage("sha256:new", image_name()))
    stop_all(engine, settings)
    assert engine.containers["weave"].image == image_name()
    start_resumer()
    assert engine.containers["weave"].image == "sha256:0"


def test_stop_warns_if_it_cannot_leave_a_resumer(engine: FakeEngine, settings: Settings) -> None:
    engine.containers["weave"].labels[CONTENT_LABEL] = "other"
    reporter = apply(plan_stop, engine, settings)
    assert engine.containers == {}
    assert "'docker start weave' will not work" in reporter.notices[-1]


def test_resumer_changes_nothing_if_an_image_was_removed(
    engine: FakeEngine, settings: Settings, start_resumer: Callable[[], None]
) -> None:
    stop_all(engine, settings)
    engine.images.clear()
    with pytest.raises(DockerError, match="its image was removed"):
        start_resumer()
    assert list(engine.containers) == ["weave"]
