"""A fix that restarts containers deletes none, and leaves no sidecar in an old network namespace."""

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from weave_cli.engine.restarts.restart_advice import advise_on_change, advise_on_restart

_RISK = "Docker deletes {} (--rm) if the start fails"
_RUN = ". To go ahead, run: "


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
    ("name", "fix"),
    [
        ("web", "docker restart web vpn agent"),
        ("db", f"# {_RISK.format('shell')}{_RUN}docker restart db && docker restart shell"),
        ("job", f"# {_RISK.format('job')}{_RUN}docker restart job tap"),
    ],
)
def test_a_restart_is_a_decision_only_if_it_can_delete_a_container(engine, name, fix):
    assert str(advise_on_restart(engine.client, [name])) == fix


@pytest.mark.parametrize(
    ("names", "stays_down", "command"),
    [
        (["web", "job"], False, "docker stop web vpn agent && x; docker start web vpn agent"),
        (["db"], False, "docker stop db && x; docker start db && docker restart shell"),
        (["db", "job"], True, "docker stop db"),
        ([], False, "x"),
    ],
)
def test_a_change_is_always_a_decision(engine, names, stays_down, command):
    fix = advise_on_change(engine.client, names, "x", cost="It costs", networks=(), stays_down=stays_down)
    (comment,) = fix.comments
    assert (fix.commands, comment.command) == ((), command)
    assert comment.text.startswith("It costs")
    assert (_RISK.format("shell") in comment.text) == ("shell" in command)


def test_no_command_without_knowing_a_busy_sidecar(engine):
    with locked(engine, "vpn"):
        assert str(advise_on_restart(engine.client, ["web"])).startswith("# run 'weave doctor' when")
