"""A stopping plugin records the containers' settings, even though Docker locks those that are stopping."""

import asyncio
from contextlib import closing

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.fakes.locks import locked
from tests.fakes.until import until
from weave_cli.plugin.failed_starts.fingerprints import read_fingerprints, save_fingerprints
from weave_cli.plugin.journal import Journal


async def test_a_stopping_container_is_recorded_next_to_one_that_stays_locked(tmp_path, mocker):
    mocker.patch.object(FakeDocker, "away_s", return_value=0)
    engine = FakeEngine()
    engine.add_network_row("net", "weavemesh")
    for number, name in enumerate(("idle", "stopping", "copied"), 1):
        engine.add(name, addresses={"net": f"10.32.0.{number}"})
    with closing(Journal(str(tmp_path / "plugin.db"))) as journal, locked(engine, "copied"):
        with engine.locked("stopping"):
            saving = asyncio.create_task(save_fingerprints(FakeDocker(engine), journal, ["weavemesh"]))
            await until(lambda: read_fingerprints(journal))
        await until(lambda: saving.done() or len(read_fingerprints(journal)) == 2)
        saving.cancel()
        assert len(read_fingerprints(journal)) == 2
