"""Installing, updating, disabling and removing the managed plugin."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.fakes.docker_engine import FakeEngine, FakePlugin
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from tests.unit.lifecycle.plans import apply, plan_stop_plugin
from weave_cli.base.constants import SWARM_DRIVER
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy.config.launch_options import make_launch_options
from weave_cli.deploy.own_containers import NameInUseError
from weave_cli.engine import lookup
from weave_cli.lifecycle.change import prepare_managed
from weave_cli.lifecycle.operations import swarm_plugin
from weave_cli.lifecycle.session import Session

FOREIGN = {"entrypoint": ["x"], "env": [], "mounts": []}


@pytest.fixture
def settings() -> Settings:
    return read_settings({})


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    """An engine in a swarm, with the image."""
    monkeypatch.setattr(swarm_plugin, "content_id", lambda: "content")
    monkeypatch.setattr(lookup, "read_image_environment", lambda *_: ("PATH=/weave/bin",))
    return FakeEngine(is_in_swarm=True)


def launch(engine: FakeEngine, settings: Settings, log_level: str | None = None) -> list[str]:
    """Launch the plugin and return the engine's calls."""
    before = len(engine.calls)
    options = make_launch_options(log_level=log_level)
    prepare_managed(Session(engine.client, make_fake_host(engine), settings, FakeReporter()), options).apply()
    return [call for call in engine.calls[before:] if "nameless" not in call]


def test_launch_without_swarm_is_refused(engine: FakeEngine, settings: Settings) -> None:
    engine.is_in_swarm = False
    with pytest.raises(DockerError, match="not part of a swarm") as caught:
        launch(engine, settings)
    assert "docker swarm init" in (caught.value.hint or "")
    assert engine.calls == []


def test_launch_creates_and_enables_the_plugin_once(engine: FakeEngine, settings: Settings) -> None:
    assert launch(engine, settings) == [f"create plugin {SWARM_DRIVER}", f"enable {SWARM_DRIVER}"]
    assert launch(engine, settings) == []


def test_changed_options_or_installation_replace_the_plugin(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    replaced = [
        f"disable {SWARM_DRIVER}",
        f"remove plugin {SWARM_DRIVER}",
        f"create plugin {SWARM_DRIVER}",
        f"enable {SWARM_DRIVER}",
    ]
    launch(engine, settings)
    assert launch(engine, settings, "debug") == replaced
    monkeypatch.setattr(swarm_plugin, "content_id", lambda: "newer content")
    assert launch(engine, settings, "debug") == replaced


def test_foreign_plugin_is_refused(engine: FakeEngine, settings: Settings) -> None:
    engine.plugins[SWARM_DRIVER] = FakePlugin(id="x", config=FOREIGN, is_enabled=True)
    with pytest.raises(NameInUseError, match="not created by weave"):
        launch(engine, settings)
    apply(plan_stop_plugin, engine, settings)
    swarm_plugin.remove_managed_plugin(
        Session(engine.client, make_fake_host(engine), settings, FakeReporter())
    )
    assert engine.plugins[SWARM_DRIVER].is_enabled


def test_plugin_that_cannot_be_enabled_is_removed(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: object) -> None:
        raise DockerError("cannot enable plugin weave:swarm: dial unix")

    monkeypatch.setattr(swarm_plugin, "enable_managed", refuse)
    with pytest.raises(DockerError, match="dial unix") as caught:
        launch(engine, settings)
    assert "weave launch-plugin --managed" in (caught.value.hint or "")
    assert engine.plugins == {}


def test_stop_disables_and_launch_enables_the_plugin(engine: FakeEngine, settings: Settings) -> None:
    launch(engine, settings)
    host = replace(make_fake_host(engine), list_sockets=list)
    steps = plan_stop_plugin(Session(engine.client, host, settings, FakeReporter()))
    assert [str(action) for step in steps for action in step.shown] == [f"disable plugin {SWARM_DRIVER}"]
    apply(plan_stop_plugin, engine, settings)
    assert not engine.plugins[SWARM_DRIVER].is_enabled
    swarm_plugin.enable_managed_plugin(
        Session(engine.client, make_fake_host(engine), settings, FakeReporter())
    )
    assert engine.plugins[SWARM_DRIVER].is_enabled


def test_stop_keeps_the_plugin_while_it_is_used(engine: FakeEngine, settings: Settings) -> None:
    launch(engine, settings)
    engine.add_network("shop", SWARM_DRIVER, {"1": "web"})
    reporter = apply(plan_stop_plugin, engine, settings)
    assert "shop: web" in "\n".join(reporter.notices)
    assert engine.plugins[SWARM_DRIVER].is_enabled


def test_reset_disconnects_containers_and_keeps_swarm_networks(
    engine: FakeEngine, settings: Settings
) -> None:
    launch(engine, settings)
    network = engine.add_network("shop", SWARM_DRIVER, {"1": "web"})
    reporter = FakeReporter()
    swarm_plugin.remove_managed_plugin(Session(engine.client, make_fake_host(engine), settings, reporter))
    assert network.attached == {} and engine.plugins == {} and network.id in engine.networks
    notices = "\n".join(reporter.notices)
    assert "Disconnected from network shop: web." in notices
    assert "docker network rm shop" in notices
