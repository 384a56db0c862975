"""The problems of this host's daemons that the router's report shows. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.plurals import abbreviate, format_count
from weave_cli.router_api.report.mesh import NameConflict, Router
from weave_cli.router_api.report.plugin_problems import PluginProblems
from weave_cli.router_api.report.reports import Storage


def describe_missing_address(router: Router) -> Iterator[str]:
    """Yield the problem of a router that waits for the address of `--host`."""
    if address := router.get("MissingAddress"):
        yield f"the router is waiting for {address}, the address of --host, which this host does not have"


def describe_conflict(conflict: NameConflict) -> str:
    """Describe a peer name conflict and its fix."""
    copy = conflict["Copy"]
    original = conflict["Original"]
    return f"{copy} is a copy of {conflict['NickName']} ({original}): run 'weave rejoin' on {copy}"


def describe_storage(storage: Storage) -> str:
    """Describe a storage problem, as in `disk /dev/vda1 is full: cannot write /weavedb/weave.db`."""
    free_mb = storage["FreeBytes"] >> 20
    disk = f"disk {storage['Disk']} has {free_mb} MB left" if free_mb else f"disk {storage['Disk']} is full"
    return f"{disk}: {storage['Error']}" if storage["Error"] else f"{disk}, {storage['File']} is on it"


def describe_waiting(problems: PluginProblems, max_names: int = 4) -> str:
    """Name the containers that have yet to start; empty if there are none."""
    if names := problems.get("WaitingContainers"):
        count = format_count(len(names), "container")
        return f"the plugin has yet to start {count}: {abbreviate(names, max_names)}"
    return "the plugin is starting, and is waiting for Docker" if problems.get("AwaitsDocker") else ""
