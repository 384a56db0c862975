from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.fakes.docker_client import FakeEngine, FakeImage
from tests.fakes.reporter import FakeReporter
from weave_cli.base.errors import DockerError
from weave_cli.base.names import CONTENT_LABEL, PASSWORD_FILE, image_name
from weave_cli.base.plan import carry_out
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.launch import resume_main, stop
from weave_cli.cli.launch.stop import plan_resumable_stop
from weave_cli.cli.launch.supervisors import Containers
from weave_cli.deploy import resumer
from weave_cli.engine.lookup import find_our_container

_RECORD = "/weave/resume"


@pytest.fixture
def settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Settings:
    for module in (stop, resume_main):
        monkeypatch.setattr(module, "remove_dead_sockets", lambda: None)
    monkeypatch.setattr(stop, "remove_failfast_spec", lambda: None)
    monkeypatch.setattr(resume_main, "install_failfast_spec", lambda _: None)
    monkeypatch.setattr(resume_main, "discard_names", lambda: None)
    monkeypatch.setattr("weave_cli.base.lock._PATH", tmp_path / "lock")
    return read_settings({})


@pytest.fixture
def engine() -> FakeEngine:
    """Router and proxy run, with a password."""
    made = FakeEngine()
    router = made.add_ours("weave", command=["router", "--port=7000"], image="weave-cli:1")
    router.files[PASSWORD_FILE] = (0o600, b"secret\n")
    made.add_ours("weaveproxy", command=["proxy"])
    return made


def stop_all(engine: FakeEngine, settings: Settings) -> None:
    carry_out(plan_resumable_stop(engine.client, settings, FakeReporter()))


def test_stop_leaves_a_container_that_no_command_sees(engine: FakeEngine, settings: Settings) -> None:
    stop_all(engine, settings)
    assert [(one.name, one.status) for one in engine.containers.values()] == [("weave", "created")]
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
        monkeypatch.setattr(resumer, "_RECORD", tmp_path / "resume")
        resume_main.resume(engine.client, settings, FakeReporter())

    return start


def test_started_container_brings_back_what_ran(
    engine: FakeEngine, settings: Settings, start_resumer: Callable[[], None]
) -> None:
    stop_all(engine, settings)
    start_resumer()
    assert {name: (one.status, one.command) for name, one in engine.containers.items()} == {
        "weave": ("running", ["router", "--port=7000"]),
        "weaveproxy": ("running", ["proxy"]),
    }
    assert engine.containers["weave"].files[PASSWORD_FILE][1] == b"secret\n"


def test_launch_takes_the_name_back(engine: FakeEngine, settings: Settings) -> None:
    stop_all(engine, settings)
    Containers(engine.client, settings, FakeReporter()).check_not_running("router")
    assert engine.containers == {}


def test_stop_without_router_leaves_nothing(engine: FakeEngine, settings: Settings) -> None:
    del engine.containers["weave"]
    stop_all(engine, settings)
    assert engine.containers == {}


def test_record_names_no_host(engine: FakeEngine, settings: Settings) -> None:
    """Docker refuses a host name for a container on the host's network."""
    engine.containers["weave"].hostname = "host1"
    stop_all(engine, settings)
    (router, _) = json.loads(engine.containers["weave"].files[_RECORD][1])
    assert "Hostname" not in router["config"]


def test_other_build_is_resumed_by_this_one_with_its_own_image(
    engine: FakeEngine, settings: Settings, start_resumer: Callable[[], None]
) -> None:
    router = engine.containers["weave"]
    router.image, router.labels[CONTENT_LABEL] = image_name(), "other"
    engine.images.append(FakeImage("sha256:new", image_name()))
    stop_all(engine, settings)
    assert engine.containers["weave"].image == image_name()
    start_resumer()
    assert engine.containers["weave"].image == "sha256:0"


def test_stop_says_when_it_cannot_leave_a_resumer(engine: FakeEngine, settings: Settings) -> None:
    engine.containers["weave"].labels[CONTENT_LABEL] = "other"
    reporter = FakeReporter()
    carry_out(plan_resumable_stop(engine.client, settings, reporter))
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
