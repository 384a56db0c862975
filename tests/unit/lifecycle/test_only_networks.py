"""--only-networks on the simulated machine: every daemon gets the list, and only --unset removes it."""

import json

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.names import SHARED_KEY_OPTION
from weave_cli.deploy.host_config import config_path
from weave_cli.deploy.launch_options import COMPONENTS
from weave_cli.deploy.specs import find_option
from weave_cli.deploy.stored_limit import refuse_if_limited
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
