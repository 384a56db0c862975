"""`weave discovery`: refusals, and the settings that `enable` keeps or replaces."""

import json
from contextlib import nullcontext

import pytest

from tests.advice import decided
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.reporter import FakeReporter
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import read_settings
from weave_cli.cli import root
from weave_cli.cli.commands import discovery_actions
from weave_cli.cli.doctor.checks.discovery import check_mounts
from weave_cli.cli.doctor.checks.withheld_labels import describe_refusal
from weave_cli.router_api.container_calls import list_discovery
from weave_cli.router_api.discovery import DEFAULT_PREFIXES
from weave_cli.router_api.responses import Response


@pytest.fixture
def served(api, heard_signals, monkeypatch):
    """The status of the network `weave`, which a router has stored and changes on request."""
    status = {
        "network": "weave",
        "networkId": "name:weave",
        "directory": "/var/lib/weave-discovery/weave",
        "labelPrefixes": list(DEFAULT_PREFIXES),
        "listening": True,
        "ready": True,
        "containers": 0,
        "missingHosts": [],
        "omittedContainers": [],
        "realNames": False,
        "stoppedHosts": [],
        "conflicts": [],
        "withheldLabels": [],
        "usedLabels": [],
        "olderHosts": [],
        "refusedPrefixes": [],
    }
    enable = discovery_actions.enable_discovery

    def store(name, network_id, prefixes, *, has_real_names):
        status.update(labelPrefixes=list(prefixes), realNames=has_real_names)
        api.answers["GET /discovery"] = (200, json.dumps([status]))
        return enable(name, network_id, prefixes, has_real_names=has_real_names)

    api.answers = {"GET /discovery": (200, json.dumps([status])), "PUT /discovery/weave": (200, "")}
    session = (FakeEngine().client, read_settings(), FakeReporter())
    monkeypatch.setattr(discovery_actions, "docker_session", lambda: nullcontext(session))
    monkeypatch.setattr(discovery_actions, "enable_discovery", store)
    return status


@pytest.mark.parametrize(
    ("arguments", "message"),
    [("bridge", "is not a weave network"), ("--label-prefix * weave", "invalid label prefix")],
)
def test_invalid_arguments_are_refused(served, capsys, arguments, message):
    assert root.run(["discovery", "enable", *arguments.split()]) == 1
    assert message in capsys.readouterr().err


def test_settings_that_are_not_given_are_kept(served):
    assert root.run("discovery enable --real-names --label-prefix key weave".split()) == 0
    assert root.run("discovery enable weave".split()) == 0
    assert (served["labelPrefixes"], served["realNames"]) == (["key"], True)


def test_dropped_prefixes_are_named_with_the_command_that_restores_them(served, capsys):
    assert root.run("discovery enable --label-prefix homepage. weave".split()) == 0
    warning, _, command = capsys.readouterr().err.partition("To share them too: weave ")
    assert "no longer shared" in warning and "traefik.* caddy* prometheus*" in warning
    assert root.run(command.split()) == 0
    out, err = capsys.readouterr()
    assert "traefik.* caddy* prometheus* homepage.*" in out and not err


@pytest.mark.parametrize(("network_id", "is_warned"), [("name:weave", False), ("key:former", True)])
def test_the_list_warns_of_a_network_that_was_created_again(
    served, api, monkeypatch, capsys, network_id, is_warned
):
    api.answers["GET /discovery"] = (200, json.dumps([served | {"networkId": network_id}]))
    monkeypatch.setattr(discovery_actions, "open_docker", lambda _: FakeEngine().client)
    assert root.run(["discovery", "ls"]) == 0
    assert ("Fix: weave discovery enable weave" in capsys.readouterr().err) == is_warned


def test_the_list_needs_no_access_to_docker(served, capsys):
    assert root.run(["discovery", "ls"]) == 0
    out, err = capsys.readouterr()
    assert served["directory"] in out and not err


def test_the_list_of_an_outdated_router_says_to_relaunch(served):
    del served["refusedPrefixes"]
    with pytest.raises(RouterError, match="weave relaunch"):
        list_discovery().read(Response(200, json.dumps([served])))


@pytest.fixture
def shared(served, api, monkeypatch):
    """The prefixes that a host with --only-networks shares."""
    prefixes = list(DEFAULT_PREFIXES)
    put = discovery_actions.put_shared_prefixes

    def store(new):
        prefixes[:] = new
        api.answers["GET /discovery-prefixes"] = (200, json.dumps({"prefixes": prefixes}))
        return put(new)

    store(DEFAULT_PREFIXES)
    api.answers["PUT /discovery-prefixes"] = (204, "")
    monkeypatch.setattr(discovery_actions, "put_shared_prefixes", store)
    return prefixes


def test_doctors_advice_adds_a_shared_prefix_and_unshare_removes_one(shared, capsys):
    finding = describe_refusal({"host": "home", "prefixes": ["homepage."]})
    assert root.run(decided(finding.fix).split()[1:]) == 0
    assert root.run("discovery unshare Caddy".split()) == 0
    assert shared == ["traefik.", "prometheus", "homepage."]
    capsys.readouterr()
    assert root.run("discovery ls -o json".split()) == 0
    assert '"sharedPrefixes"' in capsys.readouterr().out


def test_unshare_refuses_a_prefix_that_would_stay_shared(shared, capsys):
    assert root.run("discovery unshare caddy traefik.http".split()) == 1
    assert "traefik.http* would still be shared" in capsys.readouterr().err
    assert shared == list(DEFAULT_PREFIXES)


def test_host_without_a_limit_does_not_pretend_to_unshare(served, api, capsys):
    api.answers["GET /discovery-prefixes"] = (200, '{"prefixes": null}')
    assert root.run("discovery unshare caddy".split()) == 1
    assert "--only-networks" in capsys.readouterr().err


def test_doctor_advises_real_names_as_the_guides_do():
    row = {"Names": ["/traefik"], "Mounts": [{"Source": "/var/lib/weave-discovery/edge"}]}
    (finding,) = check_mounts(row, enabled=[])
    assert decided(str(finding.fix)) == "weave discovery enable --real-names edge"
