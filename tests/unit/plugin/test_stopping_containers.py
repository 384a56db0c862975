"""The plugin outlasts the containers that are stopped together with it, and no others."""

import asyncio
from signal import SIGHUP, SIGINT, SIGTERM

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.locks import locked
from weave_cli.base.constants import COMPONENT_LABEL
from weave_cli.engine.events import ContainerEvent
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.shutdown import outlast_stopping_containers
from weave_cli.plugin.stopping_containers import StoppingContainers


class SubscribedDocker(FakeDocker):
    def away_s(self):
        return 0.0


@pytest.fixture
def journal(tmp_path, monkeypatch):
    for name in ("shutdown.QUIET_S", "stopping_containers.QUIET_S", "shutdown._LAST_RELEASE_S"):
        monkeypatch.setattr(f"weave_cli.plugin.{name}", 0.05)
    journal = Journal(str(tmp_path / "plugin.db"))
    journal.save_endpoint("e", "n", "10.32.0.1/12")
    yield journal
    journal.close()


def stop_plugin(journal, signal):
    """Signal the plugin and the container `db`. Returns the plugin's wait, and the way to end `db`."""
    engine = FakeEngine()
    stopping = StoppingContainers(SubscribedDocker(engine))
    plugin = engine.add("weaveplugin", labels={COMPONENT_LABEL: "plugin"})
    db = engine.add("db")
    stopping.on_event(ContainerEvent("kill", plugin.id, signal=SIGTERM))
    stopping.on_event(ContainerEvent("kill", db.id, signal=signal))
    task = asyncio.create_task(outlast_stopping_containers(journal, stopping.is_stop_in_progress))
    return task, lambda: stopping.on_event(ContainerEvent("die", db.id))


async def test_a_reloaded_container_does_not_delay_the_plugin(journal):
    task, _ = stop_plugin(journal, SIGHUP)
    await asyncio.wait_for(task, 20)


@pytest.mark.parametrize("is_last", [True, False])
async def test_the_plugin_waits_for_a_stopping_container(journal, is_last):
    task, end_container = stop_plugin(journal, SIGTERM)
    done, _ = await asyncio.wait((task,), timeout=0.4)
    assert not done
    if is_last:  # containers on other networks may take longer
        journal.mark_endpoint_gone("e")
    else:
        end_container()
    await asyncio.wait_for(task, 20)


@pytest.mark.parametrize(
    ("signal", "age_s", "while_locked", "afterwards"),
    [(SIGINT, 0, True, True), (SIGHUP, 0, True, False), (SIGHUP, 3600, False, False)],
)
async def test_a_locked_container_may_have_its_own_stop_signal(
    mocker, signal, age_s, while_locked, afterwards
):
    clock = mocker.patch("weave_cli.plugin.stopping_containers.read_steady", return_value=0)
    engine = FakeEngine()
    stopping = StoppingContainers(SubscribedDocker(engine))
    db = engine.add("db", stop_signal="SIGINT")
    stopping.on_event(ContainerEvent("kill", db.id, signal=signal))
    clock.return_value = age_s
    with locked(engine, "db"):
        assert await stopping.is_stop_in_progress() == while_locked
    mocker.patch("weave_cli.plugin.stopping_containers.SHORT_WAIT_S", 60)
    assert await stopping.is_stop_in_progress() == afterwards
