"""What `weave place` refuses before it reads a project, and what it says after an interruption."""

import pytest

from tests.unit.cli.place.helpers import make_config, make_override
from weave_cli.base.interrupts import FINISHED, INCOMPLETE, Interrupted
from weave_cli.cli import root
from weave_cli.cli.place import actions


@pytest.mark.parametrize("arguments", [["--apply", "web"], ["--none", "web"], ["--undo", "--apply"]])
def test_actions_cannot_be_combined(arguments, capsys):
    assert root.run(["place", *arguments]) == 1
    assert "cannot be combined" in capsys.readouterr().err


def test_a_remote_docker_is_refused(directory, monkeypatch, capsys):
    monkeypatch.setenv("DOCKER_HOST", "ssh://host.test")
    assert root.run(["place", "web"]) == 1
    assert "remote Docker" in capsys.readouterr().err


def test_an_interruption_after_a_network_is_not_called_complete(mocker):
    override = make_override(make_config({}, networks={"default": {"name": "shop_default"}}), set())
    mocker.patch.object(actions, "provide", side_effect=Interrupted(2, FINISHED))
    with pytest.raises(Interrupted) as caught:
        actions._apply(mocker.Mock(last=None, shared={}), override, {})
    assert caught.value.outcome == INCOMPLETE
