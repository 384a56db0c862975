"""Builds the goals and states from which plans are made."""

from dataclasses import replace

from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.host_state import HostState, Instance
from weave_cli.engine.container_values import OurContainer
from weave_cli.lifecycle.transaction import Goal

_NAMES = {"router": "weave", "proxy": "weaveproxy", "plugin": "weaveplugin"}
CONFIG = HostConfig(daemons={name: {} for name in _NAMES})


def make_state(text, **fields):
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
    return replace(HostState(config=CONFIG, names=_NAMES, has_router_state=bool(text), **groups), **fields)


def make_goal(run, **fields):
    return Goal(**{"config": CONFIG, "as_services": False, "run": frozenset(run.split()), **fields})
