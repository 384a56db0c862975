"""--only-networks on the simulated machine: every daemon gets the list, and only --unset removes it."""

import json

import pytest

from tests.unit.lifecycle.plans import plan_reset
from weave_cli.base.constants import SHARED_KEY_OPTION
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.secret_files import MEMBERS_FILE
from weave_cli.deploy.config.host_config import config_path
from weave_cli.deploy.config.launch_options import COMPONENTS
from weave_cli.deploy.config.stored_limit import refuse_if_limited
from weave_cli.deploy.specs import find_option
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.steps import list_shown
from weave_cli.net.only_networks import parse_only_networks


def _read_lists(machine):
    return {name: find_option(command, "--only-networks") for name, (command, *_) in machine.running.items()}


def _read_format():
    return json.loads(config_path("config.json").read_text())["format"]


@pytest.mark.parametrize("as_services", [False, True], ids=["containers", "services"])
def test_the_list_stays_until_it_is_unset(machine, as_services):
    machine.launch(only_networks="edge")
    if as_services:
        machine.install()
    machine.stop()
    machine.launch()
    machine.stop("plugin")
    machine.launch("plugin")
    machine.reboot()
    assert _read_lists(machine) == dict.fromkeys(COMPONENTS, "edge")
    assert _read_format() == 2  # which earlier releases refuse

    machine.relaunch(only_networks="backup,edge")
    assert _read_lists(machine) == dict.fromkeys(COMPONENTS, "backup,edge")

    machine.relaunch(unset=frozenset({"--only-networks"}))
    assert _read_lists(machine) == dict.fromkeys(COMPONENTS, "")
    assert _read_format() == 1


def test_a_stopped_member_recovers_the_list_without_its_configuration(machine):
    machine.launch(encrypt=True, only_networks="edge")
    machine.stop()
    config_path("config.json").unlink()
    machine.launch()
    machine.launch("proxy")
    assert _read_lists(machine) == dict.fromkeys(COMPONENTS, "edge")


@pytest.mark.parametrize("text", ["", "edge,", "a b", "edge,weave"])
def test_an_invalid_list_is_refused(text):
    with pytest.raises(UsageError):
        parse_only_networks(text)


def test_a_list_that_drops_a_network_in_use_is_refused(machine):
    engine = machine.engine
    machine.launch()
    for name in ("edge", "office"):
        network = engine.add_network_row(
            name, "weave", name=f"name-of-{name}", options={SHARED_KEY_OPTION: f"name:{name}"}
        )
        engine.add_container(f"on-{name}", member_of=network, status="running")
    with pytest.raises(UsageError, match=r"in use: network name-of-office has on-office$"):
        machine.relaunch(only_networks="edge")
    refuse_if_limited()

    engine.containers["on-office"].status = "exited"
    machine.relaunch(only_networks="edge")
    assert "weave" not in [network.name for network in engine.networks.values()]
    with pytest.raises(UsageError, match="automatic network is not available"):
        refuse_if_limited()


@pytest.mark.parametrize("has_file", [True, False], ids=["stored", "lost configuration"])
def test_a_reset_names_the_list_that_it_removes(machine, has_file):
    machine.launch(encrypt=True, only_networks="backup,edge")
    machine.stop()
    if not has_file:
        config_path("config.json").unlink()
    session = machine.session
    steps = plan_reset(session, force=True)
    assert "remove option --only-networks backup,edge" in map(str, list_shown(steps))
    execute(session, steps)
    assert "this reset removes --only-networks backup,edge" in machine.notices


@pytest.mark.parametrize(("options", "keep_config"), [({}, False), ({"only_networks": "edge"}, True)])
def test_a_reset_that_removes_no_list_names_none(machine, options, keep_config):
    machine.launch(**options)
    session = machine.session
    execute(session, plan_reset(session, force=True, keep_config=keep_config))
    assert "--only-networks" not in machine.notices


def test_the_advice_to_launch_under_another_name_has_the_list(machine):
    machine.launch(only_networks="edge")
    machine.variables["WEAVE_CONTAINER_NAME"] = "other"
    with pytest.raises(WeaveError) as caught:
        machine.relaunch()
    assert "'weave reset', then 'weave launch --only-networks edge'" in caught.value.hint


def test_the_advice_to_a_member_without_its_key_has_the_list(machine):
    machine.launch(encrypt=True, only_networks="edge")
    machine.stop()
    for path in list(machine.root.rglob(MEMBERS_FILE)):  # also the copy that outlasts the volume
        path.unlink()
    machine.launch(encrypt=True)
    assert "'weave launch --join TOKEN --only-networks edge'" in machine.notices
