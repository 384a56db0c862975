"""The planners alone, as tables of state, goal and steps."""

from dataclasses import replace

import pytest

from tests.unit.lifecycle.states import CONFIG, make_goal, make_state
from weave_cli.deploy.host_state import DefaultNetwork, ManagedInstance, describe_network
from weave_cli.lifecycle.finish import plan_finish
from weave_cli.lifecycle.planner import Planner
from weave_cli.lifecycle.rollback import plan_rollback
from weave_cli.lifecycle.transaction import Phase, Transaction, take_snapshot


def describe(steps):
    return ", ".join(map(str, steps))


_DEBUG_PROXY = CONFIG.with_values("proxy", {"--log-level": "debug"})
_BOTH = make_goal("router proxy")
_INSTALL = make_goal("router", as_services=True)

#: State, goal, the steps that are rolled back on failure, and the rest.
_CHANGES = {
    "first plugin": (
        "weave",
        make_goal("plugin", is_launch=True),
        "store_old_config, build_image, begin, restore_volume, store_key, store_config,"
        " create plugin weaveplugin, start plugin weaveplugin, wait plugin weaveplugin",
        "update_network",
    ),
    "up to date": (
        "weaveproxy",
        make_goal("proxy"),
        "store_old_config, begin, store_key, store_config, wait proxy weaveproxy",
        "",
    ),
    "turned off": (
        "weaveproxy",
        make_goal("", remove={"proxy"}),
        "store_old_config, begin, store_key, store_config",
        "turn_off proxy",
    ),
    "option of the proxy": (
        "weave weaveproxy",
        make_goal("router proxy", config=_DEBUG_PROXY),
        "store_old_config, build_image, start_recovery_job, begin, restore_volume,"
        " create proxy weaveproxy-staged, wait router weave, confirm_membership, stop weaveproxy,"
        " start proxy weaveproxy-staged, wait proxy weaveproxy-staged",
        "commit, remove weaveproxy, set_restart_policy weaveproxy-staged,"
        " rename weaveproxy-staged weaveproxy, store_range, store_secret_copy, update_boot_guard",
    ),
    "install": (
        "weave",
        _INSTALL,
        "store_old_config, redeem_token, start_recovery_job, begin, report_lost_state,"
        " restore_volume, hold_dns_socket, set_restart_policy weave, stop weave, move_state,"
        " create router weave-router.service, stop weave-router.service, store_key, allow_bridge_traffic,"
        " start router weave-router.service, wait router weave-router.service, confirm_membership",
        "commit, remove weave, remove_volume, store_range, store_secret_copy, update_boot_guard",
    ),
}


@pytest.mark.parametrize(("state", "goal", "change", "finish"), _CHANGES.values(), ids=list(_CHANGES))
def test_plan_change(state, goal, change, finish):
    plan = Planner(goal, make_state(state)).plan()
    assert describe(plan.change) == change
    assert describe(plan.finish) == finish


#: The state before, the goal, the state now, and the steps.
_ROLLBACKS = {
    "nothing has happened": (
        "weave weaveproxy",
        _BOTH,
        "weave weaveproxy",
        "restore_key, store_old_config, copy_volume",
    ),
    "first launch": (
        "",
        _BOTH,
        "weave",
        "remove weave, discard_backup, restore_key, store_old_config, remove_volume, remove_bridge",
    ),
    "only the router was switched": (
        "weave weaveproxy",
        _BOTH,
        "weave:exited weave-staged weaveproxy weaveproxy-staged:created",
        "remove weaveproxy-staged, remove weave-staged, discard_backup, remove_dns_redirection,"
        " restore_key, store_old_config, stop weave, start router weave, wait router weave,"
        " report_rollback router, copy_volume",
    ),
    "was stopped": (
        "weave:exited",
        _BOTH,
        "weave:exited weave-staged",
        "remove weave-staged, discard_backup, restore_key, store_old_config, copy_volume",
    ),
    "pruned": (
        "weave weaveproxy",
        _BOTH,
        "weave",
        "restore_key, store_old_config, build_image, create proxy weaveproxy, start proxy weaveproxy,"
        " wait proxy weaveproxy, report_rollback proxy, copy_volume",
    ),
    "install": (
        "weave",
        _INSTALL,
        "weave:exited weave-router.service",
        "remove weave-router.service, discard_backup, remove_dns_redirection, restore_key,"
        " store_old_config, move_state, remove_units, stop weave, start router weave, wait router weave,"
        " report_rollback router",
    ),
    "uninstall": (
        "weave-router.service",
        make_goal("router"),
        "weave-staged",
        "remove weave-staged, discard_backup, remove_dns_redirection, restore_key, store_old_config,"
        " move_state, restore_units, start router weave-router.service, wait router weave-router.service,"
        " report_rollback router, remove_volume",
    ),
}


@pytest.mark.parametrize(("before", "goal", "now", "steps"), _ROLLBACKS.values(), ids=list(_ROLLBACKS))
def test_plan_rollback(before, goal, now, steps):
    transaction = Transaction(take_snapshot(make_state(before)), goal, Phase.SWITCHING)
    assert describe(plan_rollback(transaction, make_state(now))) == steps


_PROMOTION = "set_restart_policy weaveproxy-staged, rename weaveproxy-staged weaveproxy"


@pytest.mark.parametrize(
    ("now", "steps"),
    [
        ("weaveproxy", ""),
        ("weaveproxy-staged", _PROMOTION),
        ("weaveproxy:exited weaveproxy-staged", f"remove weaveproxy, {_PROMOTION}"),
        (
            "weaveproxy weaveproxy-staged:exited",
            f"remove weaveproxy, {_PROMOTION}, stop weaveproxy, start proxy weaveproxy,"
            " wait proxy weaveproxy",
        ),
    ],
)
def test_plan_finish(now, steps):
    transaction = Transaction(take_snapshot(make_state("weaveproxy")), make_goal("proxy"), Phase.COMMITTED)
    assert describe(plan_finish(transaction, make_state(now))) == steps


_ENABLED = ManagedInstance({}, is_enabled=True, is_outdated=False)
_DISABLED = _ENABLED._replace(is_enabled=False)
_NETWORK = DefaultNetwork("id", describe_network(CONFIG))
_SERVICE = "weave-router.service"
_MANAGED_GOAL = make_goal("", installs_managed=True)


def list_rollback(before, goal, now):
    return list(plan_rollback(Transaction(take_snapshot(before), goal, Phase.SWITCHING), now))


@pytest.mark.parametrize(
    ("before", "goal", "now", "reinstalls"),
    [
        (_ENABLED, _MANAGED_GOAL, None, True),
        (_ENABLED, _MANAGED_GOAL, _DISABLED, True),
        (_ENABLED, _MANAGED_GOAL, _ENABLED._replace(values={"--log-level": "debug"}), True),
        (_ENABLED, _MANAGED_GOAL, _ENABLED, False),
        (_DISABLED, _MANAGED_GOAL, _DISABLED, False),
        (None, _MANAGED_GOAL, None, False),
        (_ENABLED, _BOTH, None, False),
    ],
)
def test_a_rollback_reinstalls_the_managed_plugin_if_the_change_has_affected_it(
    before, goal, now, reinstalls
):
    steps = list_rollback(make_state("", managed=before), goal, make_state("", managed=now))
    assert ("install_managed_plugin" in describe(steps)) == reinstalls


@pytest.mark.parametrize(
    ("step", "running", "before", "now"),
    [
        ("remove_wait_volume", "", {}, {"has_wait_volume": True}),
        ("remove_old_network new", "weaveplugin", {}, {"networks": {"new": _NETWORK}}),
        ("restore_resumer", "", {"resumers": ("weave",)}, {"resumers": ("weave-resumer",)}),
        ("restore_units", _SERVICE, {}, {"service_password": b"new"}),
        (f"stop {_SERVICE}", _SERVICE, {}, {"service_password": b"new"}),
        (f"stop {_SERVICE}", _SERVICE, {}, {"units": {_SERVICE: "new"}}),
    ],
)
def test_a_rollback_undoes_only_what_differs_from_the_snapshot(step, running, before, now):
    goal = make_goal("router", as_services=running == _SERVICE)
    old, new = make_state(running, **before), make_state(running, **now)
    assert step in describe(list_rollback(old, goal, new))
    for unchanged in (old, new):
        assert step not in describe(list_rollback(unchanged, goal, unchanged))


@pytest.mark.parametrize(
    ("before", "goal", "group"),
    [("weave", _BOTH, "router"), ("weave", _INSTALL, None), (_SERVICE, _BOTH, None)],
)
def test_a_rollback_that_involves_units_ends_if_a_new_daemon_cannot_be_stopped(before, goal, group):
    first = list_rollback(make_state(before), goal, make_state("weave-staged"))[0]
    assert (str(first), first.group) == ("remove weave-staged", group)


@pytest.mark.parametrize(
    ("before", "step"), [("", "remove_with_network weave"), ("weaveplugin", "remove weaveplugin-staged")]
)
def test_only_a_first_plugin_is_rolled_back_with_its_network(before, step):
    assert (
        str(list_rollback(make_state(before), make_goal("plugin"), make_state("weaveplugin-staged"))[0])
        == step
    )


def test_a_rollback_does_not_overwrite_the_state_of_a_running_container():
    steps = describe(list_rollback(make_state("weave"), _INSTALL, make_state(f"weave {_SERVICE}:exited")))
    assert "remove_units" in steps and "move_state" not in steps


def list_shown(goal, running, **fields):
    plan = Planner(goal, make_state(running, **fields)).plan()
    return [" ".join(action[:3]).strip() for action in plan.list_actions()]


_PLUGIN = make_goal("plugin")
_OTHER_NETWORK = _NETWORK._replace(spec=_NETWORK.spec._replace(subnet="10.1.0.0/16"))
_ENABLING = make_goal("", enables_managed=True)


@pytest.mark.parametrize(
    ("goal", "running", "fields", "shown"),
    [
        (_PLUGIN, "", {}, ["start container weaveplugin"]),
        (_PLUGIN, "weaveplugin:exited", {}, ["replace container weaveplugin"]),
        (_PLUGIN, "weaveplugin", {"has_image": False, "networks": {"weave": _NETWORK}}, []),
        (_PLUGIN, "weaveplugin", {"networks": {"weave": _OTHER_NETWORK}}, ["replace network weave"]),
        (_PLUGIN, "weaveplugin", {"networks": {"weave": _OTHER_NETWORK._replace(running=("web",))}}, []),
        (_PLUGIN, "weaveplugin", {"networks": {"old": _NETWORK}}, ["remove network old"]),
        (_PLUGIN, "weaveplugin", {"networks": {"old": _NETWORK._replace(running=("web",))}}, []),
        (replace(_PLUGIN, is_launch=True), "weaveplugin", {"networks": {"old": _NETWORK}}, []),
        (make_goal("", upgrades=True), "", {"outdated_images": ("old",)}, ["remove image old"]),
        (make_goal(""), "", {"outdated_images": ("old",), "managed": _DISABLED}, []),
        (make_goal("", remove={"proxy", "plugin"}), "weaveproxy", {}, ["stop container weaveproxy"]),
        (make_goal("", remove={"router"}, as_services=True), _SERVICE, {}, [f"stop service {_SERVICE}"]),
        (
            make_goal("proxy", config=_DEBUG_PROXY),
            "",
            {},
            ["set option --log-level=debug", "start container weaveproxy"],
        ),
        (make_goal(""), "", {"config": _DEBUG_PROXY}, ["unset option --log-level"]),
        (make_goal("", config=replace(CONFIG, password=b"new")), "", {}, ["set password of the router"]),
        (make_goal(""), "", {"config": replace(CONFIG, password=b"old")}, ["unset password of the router"]),
    ],
)
def test_a_dry_run_shows_what_changes(goal, running, fields, shown):
    assert list_shown(goal, running, **fields) == shown


@pytest.mark.parametrize(
    ("goal", "managed", "acts", "phase"),
    [
        (_MANAGED_GOAL, None, ["start"], Phase.STARTING),
        (_MANAGED_GOAL, _ENABLED, ["replace"], Phase.SWITCHING),
        (_ENABLING, _DISABLED, ["start"], Phase.STARTING),
        (_ENABLING, _ENABLED, [], Phase.STARTING),
        (_ENABLING, None, [], Phase.STARTING),
    ],
)
def test_the_managed_plugin_is_installed_replaced_or_enabled(goal, managed, acts, phase):
    plan = Planner(goal, make_state("", managed=managed)).plan()
    assert ([action.act for action in plan.list_actions()], plan.transaction.phase) == (acts, phase)
    assert ("build_image" in describe(plan.change)) == goal.installs_managed


@pytest.mark.parametrize(
    ("running", "goal", "to_services"), [("weave", _INSTALL, True), (_SERVICE, _BOTH, False)]
)
def test_the_state_moves_with_the_router_and_back_in_a_rollback(running, goal, to_services):
    before, after = make_state(running), make_state(_SERVICE if to_services else "weave-staged")
    steps = [*Planner(goal, before).plan().change, *list_rollback(before, goal, after)]
    moves = [step.kwargs["to_services"] for step in steps if str(step) == "move_state"]
    assert moves == [to_services, not to_services]


def test_an_uninstallation_removes_both_units_before_the_state_moves():
    plan = Planner(make_goal("router"), make_state(_SERVICE)).plan()
    assert f"remove weave-plugin.service, remove {_SERVICE}, move_state, remove_units" in describe(
        plan.change
    )
    assert [action.name for action in plan.list_actions() if action.act == "stop"] == [_SERVICE]
    assert "copy_volume" in describe(plan.finish)


def test_a_rollback_removes_no_network_unless_the_old_plugin_runs_again():
    steps = list_rollback(make_state("weave"), _BOTH, make_state("weave", networks={"new": _NETWORK}))
    assert "remove_old_network" not in describe(steps)


@pytest.mark.parametrize(("status", "stops"), [("exited", False), ("paused", True), ("restarting", True)])
def test_an_old_container_is_stopped_unless_it_has_exited(status, stops):
    plan = Planner(make_goal("proxy"), make_state(f"weaveproxy:{status}")).plan()
    assert ("stop weaveproxy" in describe(plan.change)) == stops
