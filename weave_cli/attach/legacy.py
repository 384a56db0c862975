"""Carries names from `weave dns-add` and `weave expose` over an upgrade from before 0.3.0.

Some of those routers keep the names in memory only. They are read from the old router before it stops, saved
in a file until the next launch or reboot, and then added to the new router, which persists them.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final, NamedTuple

from weave_cli.attach.address_use import list_attached, list_exposed
from weave_cli.base.atomic_files import replace_file
from weave_cli.base.directories import make_directory
from weave_cli.base.errors import WeaveError
from weave_cli.base.host_files import on_host
from weave_cli.base.names import EXPOSE_OWNER, EXTERN_OWNER
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, is_older
from weave_cli.deploy.builds import is_outdated
from weave_cli.deploy.services import find_service
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import RunningContainer
from weave_cli.engine.listed import read_listed
from weave_cli.host.system.run_directory import SAVED_NAMES
from weave_cli.net.addresses import format_address, parse_address
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient

#: All routers from this version on store the names themselves.
_PERSISTENT_SINCE: Final = "0.3"
_ADD_AGAIN: Final = "Add them again with 'weave dns-add' and 'weave expose -h'."


class _Name(NamedTuple):
    fqdn: str
    address: str
    owner: str
    pid: int = 0
    """The owner's PID if it is a container, whose names expire when it stops."""


def save_names(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Save the names before the router stops. Failures only cause a warning."""
    name = settings.router_container
    router = find_service(name) or lookup.find_our_container(client, name)
    if router is None or not router.is_running or not is_outdated(router):
        return
    if not router.is_service and not is_older(router.version or "0", _PERSISTENT_SINCE):
        return
    try:
        report = RouterClient(settings.http_address, timeout_s=CHANGE_TIMEOUT_S).read_report()
        if is_older(report["Version"], _PERSISTENT_SINCE):
            _write(list(_list_added(client, report)))
    except (WeaveError, OSError) as error:
        reporter.notice(f"WARNING: names that were added to weaveDNS may be lost: {error}\n{_ADD_AGAIN}")


def _list_added(client: Docker, report: Report) -> Iterator[_Name]:
    """This host's names, without those that are registered again automatically."""
    if "DNS" not in report:
        return
    inspected = lookup.inspect_rows(client, lookup.list_container_rows(client))
    containers = {entry.id: entry for entry in (*inspected.running, *map(read_listed, inspected.busy))}
    for entry in report["DNS"]["Entries"] or ():
        name = _Name(entry["Hostname"], entry["Address"], entry["ContainerID"])
        # IPv6 names follow from those for IPv4.
        if entry["Tombstone"] or entry["Origin"] != report["Router"]["Name"] or ":" in name.address:
            continue
        container = containers.get(name.owner)
        if name.owner in (EXTERN_OWNER, EXPOSE_OWNER):
            yield name
        elif container is not None and not _is_automatic(name, container, report["DNS"]["Domain"]):
            yield name._replace(pid=container.pid)


def _is_automatic(name: _Name, container: RunningContainer, domain: str) -> bool:
    names = list(container.list_names(domain))
    if endpoint := next((entry for entry in container.endpoints if entry.address == name.address), None):
        names += [f"{label}.{domain}" for label in (container.name, *endpoint.aliases)]
    elif all(format_address(used.cidr.address) != name.address for used in list_attached(container)):
        return False
    return name.fqdn.lower().rstrip(".") in {fqdn.lower().rstrip(".") for fqdn in names}


def _write(names: list[_Name]) -> None:
    discard_names()
    if names:
        path = on_host(SAVED_NAMES)
        make_directory(path.parent, mode=0o755)
        rows = [(name.fqdn, name.address, name.owner, name.pid) for name in names]
        # It follows no symlink: routers before 0.3.0 can write here.
        replace_file(path, json.dumps(rows).encode(), mode=0o600)


def _read() -> list[_Name]:
    rows = json.loads(on_host(SAVED_NAMES).read_text())
    return [_Name(fqdn=fqdn, address=address, owner=owner, pid=pid) for fqdn, address, owner, pid in rows]


def restore_names(client: Docker, api: RouterClient, reporter: Reporter) -> None:
    """Add the saved names whose owners still exist to a router that has just started."""
    try:
        names = _read()
        inspected = lookup.inspect_rows(client, lookup.list_container_rows(client))
        owners = {(container.id, container.pid) for container in inspected.running}
        owners |= {
            (name.owner, name.pid) for name in names for row in inspected.busy if row["Id"] == name.owner
        }
        owners |= {(container.id, 0) for container in inspected.running}  # it was busy when they were saved
        exposed = {format_address(used.cidr.address) for used in list_exposed()}
        for name in names if api.find_domain() is not None else ():
            is_exposed = name.owner == EXPOSE_OWNER and name.address in exposed
            if name.owner == EXTERN_OWNER or is_exposed or (name.owner, name.pid) in owners:
                api.add_name(name.owner, parse_address(name.address), name.fqdn, keep=True)
    except FileNotFoundError:
        return
    except (WeaveError, OSError, TypeError, ValueError) as error:
        reporter.notice(f"WARNING: names that were added to weaveDNS were lost: {error}\n{_ADD_AGAIN}")
    discard_names()


def discard_names() -> None:
    on_host(SAVED_NAMES).unlink(missing_ok=True)
