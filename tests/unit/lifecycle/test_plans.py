"""The planners alone, as tables of state, goal and steps."""

import pytest

from weave_cli.deploy.host_config import HostConfig
from weave_cli.deploy.host_state import HostState, Instance
from weave_cli.engine.facts import OurContainer
from weave_cli.lifecycle.finish import plan_finish
from weave_cli.lifecycle.planner import plan_change
from weave_cli.lifecycle.rollback import plan_rollback
from weave_cli.lifecycle.transaction import Goal, Phase, Transaction, take_snapshot

_NAMES = {"router": "weave", "proxy": "weaveproxy", "plugin": "weaveplugin"}
_CONFIG = HostConfig(daemons={name: {} for name in _NAMES})


def make_state(text):
    """Build a host from the names of its containers and units. `:STATUS` marks one that is not running."""
    groups = {"containers": {}, "staged": {}, "services": {}, "units": {}}
    for entry in text.split():
        name, _, status = entry.partition(":")
        process = OurContainer(
            id=name, name=name, status=status or "running", image="", version="1", command=(), restart_count=0
        )
        component = next((key for key in _NAMES if key in name), "router")
        group = "staged" if name.endswith("-staged") else "containers"
        if process.is_service:
            group = "services"
            groups["units"][name] = ""
        groups[group][component] = Instance(process=process)
    return HostState(config=_CONFIG, names=_NAMES, has_router_state=bool(text), **groups)


def make_goal(run, **fields):
    return Goal(**{"config": _CONFIG, "as_services": False, "run": frozenset(run.split()), **fields})


def describe(steps):
    return ", ".join(map(str, steps))


_DEBUG_PROXY = _CONFIG.with_values("proxy", {"--log-level": "debug"})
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
        " rename weaveproxy-staged weaveproxy, store_range, store_secret_copy",
    ),
    "install": (
        "weave",
        _INSTALL,
        "store_old_config, save_names, redeem_token, start_recovery_job, begin, restore_volume,"
        " hold_dns_socket, set_restart_policy weave, stop weave, move_state,"
        " create router weave-router.service, stop weave-router.service, store_key, allow_bridge_traffic,"
        " start router weave-router.service, wait router weave-router.service, confirm_membership",
        "commit, remove weave, remove_volume, store_range, store_secret_copy",
    ),
}


@pytest.mark.parametrize(("state", "goal", "change", "finish"), _CHANGES.values(), ids=list(_CHANGES))
def test_plan_change(state, goal, change, finish):
    plan = plan_change(goal, make_state(state))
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
        "remove weave, restore_key, store_old_config, remove_volume, remove_bridge",
    ),
    "only the router was switched": (
        "weave weaveproxy",
        _BOTH,
        "weave:exited weave-staged weaveproxy weaveproxy-staged:created",
        "remove weaveproxy-staged, remove weave-staged, restore_key, store_old_config, stop weave,"
        " start router weave, wait router weave, report_rollback router, copy_volume",
    ),
    "was stopped": (
        "weave:exited",
        _BOTH,
        "weave:exited weave-staged",
        "remove weave-staged, restore_key, store_old_config, copy_volume",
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
        "remove weave-router.service, restore_key, store_old_config, move_state, remove_units, stop weave,"
        " start router weave, wait router weave, report_rollback router",
    ),
    "uninstall": (
        "weave-router.service",
        make_goal("router"),
        "weave-staged",
        "remove weave-staged, restore_key, store_old_config, move_state, restore_units,"
        " start router weave-router.service, wait router weave-router.service, report_rollback router,"
        " remove_volume",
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
