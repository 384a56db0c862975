"""The goal that a command's options and a host's state lead to."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.fakes.reporter import FakeReporter
from tests.unit.lifecycle.states import make_goal, make_state
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.host_state import ManagedInstance
from weave_cli.deploy.own_containers import AlreadyRunningError
from weave_cli.lifecycle import goals
from weave_cli.lifecycle.transaction import Phase, Transaction, take_snapshot

_ALL = "weave weaveproxy weaveplugin"
_SERVICES = "weave-router.service weave-plugin.service"
_MANAGED = ManagedInstance({}, is_enabled=True, is_outdated=False)


@pytest.fixture(autouse=True)
def no_name_lookups(monkeypatch):
    monkeypatch.setattr(goals, "check_peers", lambda *_: None)


def make_request(
    running, *, stored=None, state=None, enrolment=None, variables=None, interrupted=None, **options
):
    """stored, state, enrolment: fields that differ from those of an ordinary host."""
    host = make_state(running)
    host = replace(host, config=replace(host.config, **stored or {}), **state or {})
    facts = {"is_joining": False, "starts_new_mesh": False, "changes_key": False, **(enrolment or {})}
    fake = Mock(
        prepare=lambda _, new, **__: new, is_member=lambda: False, read_shared_options=lambda _: {}, **facts
    )
    transaction = interrupted and Transaction(take_snapshot(host), interrupted, Phase.STARTING)
    settings = read_settings(variables or {})
    return goals.LaunchRequest(LaunchOptions(**options), settings, host, fake, FakeReporter(), transaction)


def launch(running="", only=None, **fields):
    return goals.make_launch_goal(make_request(running, **fields), only)


def relaunch(running=_ALL, recreate=(), **fields):
    return goals.make_relaunch_goal(make_request(running, **fields), recreate, force=False)


@pytest.mark.parametrize(
    ("fields", "resumes"),
    [
        ({}, True),
        ({"stored": {}}, False),
        ({"stored": {}, "daemon_values": {"--resume": True}}, True),
        ({"peers": ("other",)}, False),
        ({"enrolment": {"is_joining": True}}, False),
        ({"enrolment": {"starts_new_mesh": True}}, False),
        ({"only": "plugin"}, False),
    ],
)
def test_a_member_resumes_unless_the_command_chooses_a_mesh(fields, resumes):
    assert launch(**{"stored": {"is_member": True}, **fields}).resumes == resumes


@pytest.mark.parametrize(
    ("fields", "enables"), [({}, True), ({"only": "plugin"}, False), ({"plugin": False}, False)]
)
def test_only_a_full_launch_with_the_plugin_enables_the_managed_one(fields, enables):
    assert launch(**fields).enables_managed == enables


@pytest.mark.parametrize(("running", "disabled"), [("", {"proxy"}), ("weaveproxy", set())])
def test_a_daemon_that_a_launch_omits_is_disabled_unless_it_runs(running, disabled):
    assert launch(running, proxy=False).config.disabled == disabled


@pytest.mark.parametrize(("is_launch", "kept"), [(True, set()), (False, {"plugin"})])
def test_a_launch_finishes_the_daemons_of_a_killed_launch_without_a_restart(is_launch, kept):
    goal = launch("weaveplugin", interrupted=make_goal("plugin", is_launch=is_launch))
    assert (goal.kept, goal.recreate, "plugin" in goal.run) == (kept, {"router", "proxy"}, is_launch)


@pytest.mark.parametrize(
    ("running", "peers", "advice"), [(_ALL, (), 0), (_ALL, ("a",), 1), ("weave", ("a",), 2)]
)
def test_a_second_launch_gives_only_the_advice_that_applies(running, peers, advice):
    with pytest.raises(AlreadyRunningError) as raised:
        launch(running, peers=peers)
    hints = ["'weave connect a'" in raised.value.hint, "To start the" in raised.value.hint]
    assert hints == [advice > 0, advice > 1]


@pytest.mark.parametrize(
    ("fields", "is_kept"),
    [({}, True), ({"encrypt": True}, False), ({"encrypt": True, "daemon_values": {"--resume": True}}, True)],
)
def test_trusted_subnets_do_not_survive_a_new_request_for_encryption(fields, is_kept):
    stored = {"is_member": True, "daemons": {"router": {"--trusted-subnets": "192.0.2.0/24"}}}
    assert ("--trusted-subnets" in launch(stored=stored, **fields).config.values("router")) == is_kept


@pytest.mark.parametrize(
    ("stored", "options", "port"),
    [
        ({}, {}, 7000),
        ({"peers": ()}, {}, 8000),
        ({"is_member": False}, {}, 8000),
        ({}, {"--port": 9000}, 9000),
    ],
)
def test_the_inviters_port_overrides_the_variable_but_not_the_option(stored, options, port):
    stored = {"is_member": True, "peers": ("inviter",), "daemons": {"router": {"--port": 7000}}, **stored}
    goal = launch(stored=stored, variables={"WEAVE_PORT": "8000"}, daemon_values=options)
    assert goal.config.values("router")["--port"] == port


@pytest.mark.parametrize(
    ("fields", "warns"),
    [
        ({}, True),
        ({"daemon_values": {"--mtu": 1300}}, False),
        ({"stored": {}}, False),
        ({"stored": {"is_member": True, "daemons": {}}}, False),
        ({"enrolment": {"is_joining": True}}, False),
        ({"enrolment": {"starts_new_mesh": True}}, False),
    ],
)
def test_a_member_is_warned_if_it_changes_an_option_of_its_whole_mesh(fields, warns):
    request = make_request("", **{"stored": {"is_member": True}, "daemon_values": {"--port": 7000}, **fields})
    goals.make_launch_goal(request, None)
    assert bool(request.reporter.notices) == warns


@pytest.mark.parametrize(
    ("running", "fields", "installs", "enables"),
    [
        (_ALL, {}, False, False),
        ("", {}, False, True),
        ("", {"plugin": False}, False, False),
        (_ALL, {"interrupted": make_goal("", enables_managed=True)}, False, True),
        (_ALL, {"state": {"managed": _MANAGED}}, False, False),
        ("", {"state": {"managed": _MANAGED._replace(is_outdated=True)}}, True, False),
        (_ALL, {"state": {"managed": _MANAGED._replace(values={"--log-level": "debug"})}}, True, False),
    ],
)
def test_a_relaunch_updates_the_managed_plugin_and_enables_it_only_after_a_stop(
    running, fields, installs, enables
):
    goal = relaunch(running, **fields)
    assert (goal.installs_managed, goal.enables_managed) == (installs, enables)


def test_a_relaunch_into_another_mesh_restarts_the_router_without_its_former_peers():
    same, other = relaunch(), relaunch(enrolment={"is_joining": True, "changes_key": True})
    assert [(goal.recreate, goal.resumes) for goal in (same, other)] == [(set(), True), ({"router"}, False)]


@pytest.mark.parametrize(
    ("running", "fields", "runs"),
    [
        ("weave", {"stored": {"stopped": frozenset({"proxy"})}}, False),
        (_ALL, {"stored": {"stopped": frozenset({"proxy"})}}, True),
        (_ALL, {"stored": {"disabled": frozenset({"proxy"})}}, False),
        ("weave", {"stored": {"disabled": frozenset({"proxy"})}, "proxy": True}, True),
        (_ALL, {"proxy": False}, False),
    ],
)
def test_a_relaunch_runs_a_daemon_that_was_started_by_hand_unless_it_is_disabled(running, fields, runs):
    goal = relaunch(running, **fields)
    assert ("proxy" in goal.run, goal.remove) == (runs, set() if runs else {"proxy"})


@pytest.mark.parametrize(
    ("running", "variable", "is_ignored"),
    [
        (_SERVICES, "WEAVE_DOCKER_ARGS", True),
        (_SERVICES, "WEAVEPROXY_DOCKER_ARGS", False),
        (_ALL, "WEAVE_DOCKER_ARGS", False),
    ],
)
def test_docker_arguments_for_a_service_cause_a_warning(running, variable, is_ignored):
    request = make_request(running, variables={variable: "--memory 1g"})
    goals.make_relaunch_goal(request, (), force=False)
    assert request.reporter.codes == [NoticeCode.IGNORED] * is_ignored


@pytest.mark.parametrize(
    "fields", [{"encrypt": True}, {"token": Mock()}, {"password": "secret"}, {"recreate": ["router"]}]
)
def test_a_relaunch_does_not_add_a_router(fields):
    stored = {"daemons": {"proxy": {}}}
    assert relaunch("weaveproxy", stored=stored).run == {"proxy"}
    with pytest.raises(HostError):
        relaunch("weaveproxy", stored=stored, **fields)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"daemon_values": {"--mtu": 1300}, "unset": frozenset({"--mtu"})}, "both given and unset"),
        ({"variables": {"WEAVE_CONTAINER_NAME": "other"}}, "cannot be changed"),
        ({"variables": {"WEAVE_DOCKER_ARGS": "'"}}, "WEAVE_DOCKER_ARGS"),
    ],
)
def test_a_relaunch_refuses_options_that_it_cannot_apply(fields, message):
    with pytest.raises(UsageError, match=message):
        relaunch(**fields)


@pytest.mark.parametrize(
    ("running", "as_services", "run", "idle"),
    [
        (_ALL, True, {"router", "plugin"}, set()),
        ("weave", True, {"router"}, set()),
        ("weave weaveplugin:exited", True, {"router"}, {"plugin"}),
        ("weave weaveplugin:exited", False, {"router"}, set()),
        ("weave-router.service weave-plugin.service:exited", False, {"router", "plugin"}, set()),
    ],
)
def test_a_move_starts_only_the_daemons_that_were_running_or_enabled(running, as_services, run, idle):
    goal = goals.make_service_goal(make_request(running), as_services=as_services)
    assert (goal.run, goal.recreate, goal.idle) == (run, run, idle)


@pytest.mark.parametrize(
    ("stored", "message", "command"),
    [
        ({}, "is stopped", "weave launch --resume"),
        ({"daemons": {}}, "never launched", "weave launch --encrypt"),
    ],
)
def test_services_are_installed_only_for_an_existing_router(stored, message, command):
    with pytest.raises(HostError, match=message) as raised:
        goals.make_service_goal(make_request("", stored=stored), as_services=True)
    assert f"'{command}'" in raised.value.hint


@pytest.mark.parametrize(
    ("stored", "fields", "peer"),
    [
        ({}, {}, "inviter:8000"),
        ({}, {"peers": ("inviter:7000",)}, "inviter:7000"),
        ({}, {"enrolment": {"is_joining": True}}, "inviter:7000"),
        ({"is_member": False}, {}, "inviter:7000"),
    ],
)
def test_the_stored_peers_of_a_member_move_to_its_new_port(stored, fields, peer):
    stored = {
        "is_member": True,
        "peers": ("inviter:7000",),
        "daemons": {"router": {"--port": 7000}},
        **stored,
    }
    goal = launch(stored=stored, daemon_values={"--port": 8000, "--resume": True}, **fields)
    assert goal.config.peers == (peer,)


def test_a_relaunch_compares_the_options_of_the_mesh_with_the_existing_router():
    router = replace(make_state("weave").containers["router"], values={"--port": 7000})
    with pytest.raises(UsageError, match="--port must be the same on all hosts"):
        relaunch("weave", stored={"is_member": True}, state={"containers": {"router": router}})
