"""A fix that restarts containers deletes none, and leaves no sidecar in an old network namespace."""

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from weave_cli.engine.restart_advice import advise_on_restart

_REMARK = "  # Docker deletes {} (--rm) if the start fails"


@pytest.fixture
def engine():
    engine = FakeEngine()
    web = engine.add("web", pid=7)
    engine.add("vpn", pid=8, host_config={"NetworkMode": f"container:{web.id}"})
    engine.add("agent", pid=9, host_config={"NetworkMode": "container:vpn"})
    engine.add("job", pid=10, host_config={"AutoRemove": True})
    engine.add("tap", pid=11, host_config={"NetworkMode": "container:job"})
    engine.add("db", pid=12)
    engine.add("shell", pid=13, host_config={"NetworkMode": "container:db", "AutoRemove": True})
    return engine


@pytest.mark.parametrize(
    ("names", "options", "fix"),
    [
        (["web"], {}, "docker restart web vpn agent"),
        (["db"], {}, "docker restart db && docker restart shell" + _REMARK.format("shell")),
        (["job"], {}, "docker restart job tap" + _REMARK.format("job")),
        (["web", "job"], {"change": "x"}, "docker stop web vpn agent && x; docker start web vpn agent"),
        (
            ["db"],
            {"change": "x"},
            "docker stop db && x; docker start db && docker restart shell" + _REMARK.format("shell"),
        ),
        (["db", "job"], {"stays_down": True}, "docker stop db"),
        ([], {"change": "x"}, "x"),
    ],
)
def test_commands(engine, names, options, fix):
    assert advise_on_restart(engine.client, names, **options) == fix


def test_no_command_without_knowing_a_busy_sidecar(engine):
    with locked(engine, "vpn"):
        assert advise_on_restart(engine.client, ["web"]).startswith("# run 'weave doctor' when")
