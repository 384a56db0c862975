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


@pytest.mark.parametrize(
    ("triggers", "last", "here", "count"),
    [
        ({"schedule": ["0 3 * * *"]}, None, set(), 1),
        ({"schedule": ["0 3 * * *"]}, {"mail"}, set(), 1),
        ({"schedule": ["0 3 * * *"]}, set(), set(), 0),
        ({"schedule": ["0 3 * * *"]}, {"mail"}, {"mail"}, 0),
        ({"manual": True}, {"mail"}, set(), 0),
    ],
)
def test_a_schedule_that_leaves_this_host_causes_a_warning(mocker, triggers, last, here, count):
    survey = mocker.MagicMock(last=None if last is None else mocker.Mock(here=last))
    survey.project.services = {"mail": {"triggers": triggers}}
    survey.project.config = make_config({}, jobs=survey.project.services)
    survey.map_zones.return_value = {}
    warnings = list(actions._list_warnings(survey, [], here))
    assert ["--remove-orphans" in each for each in warnings] == [True] * count


def test_an_interruption_after_a_network_is_not_called_complete(mocker):
    override = make_override(make_config({}, networks={"default": {"name": "shop_default"}}), set())
    mocker.patch.object(actions, "provide", side_effect=Interrupted(2, FINISHED))
    with pytest.raises(Interrupted) as caught:
        actions._apply(mocker.Mock(last=None, shared={}), override, {})
    assert caught.value.outcome == INCOMPLETE
