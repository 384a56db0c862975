"""Collects what `weave status`, `ps` and `version` show. Changes nothing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from weave_cli import __version__
from weave_cli.addresses import Cidr
from weave_cli.api.answers import Answer, NoAllocator, NoDns
from weave_cli.contracts.leaks import Leaks
from weave_cli.contracts.reports import Report
from weave_cli.error_codes import Code, NoticeCode
from weave_cli.errors import RouterProblem, UsageProblem
from weave_cli.names import (
    BRIDGE,
    EXPOSE_OWNER,
    PLUGIN_CONTAINER,
    PROXY_CONTAINER,
    image_name,
)
from weave_cli.operations.plugin_sockets import is_plugin_listening, is_swarm_plugin_listening, read_leaks
from weave_cli.operations.proxy_beacon import find_proxy
from weave_cli.operations.reporter import Reporter
from weave_cli.operations.router_call import call_router
from weave_cli.operations.services import find_service
from weave_cli.settings import Settings

#: The router answers for these pages with status 500 if it runs without that part.
_DISABLED: Final = {"dns": NoDns, "ipam": NoAllocator}


@dataclass(frozen=True, slots=True, kw_only=True)
class Services:
    """What runs beside the router."""

    has_plugin: bool
    has_swarm_plugin: bool
    leaks: Leaks | None
    """None if no plugin reports any."""
    proxy: tuple[str, ...]
    """Where the proxy listens; empty if it does not run."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AttachedInterface:
    """A line of `weave ps`."""

    owner: str
    mac: str
    addresses: tuple[Cidr, ...]
    name: str = ""
    """The container's name; empty for this host."""


def read_services(settings: Settings) -> Services:
    has_plugin = settings.wants_plugin and is_plugin_listening()
    return Services(
        has_plugin=has_plugin,
        has_swarm_plugin=is_swarm_plugin_listening(),
        leaks=read_leaks() if has_plugin else None,
        proxy=find_proxy() or (),
    )


def read_report(settings: Settings) -> Report:
    """The router's full report; raises RouterProblem if it does not answer."""
    import json  # imported late: plain text does not need it

    found: Report = json.loads(call_router(lambda api: api.get_report(), settings))
    return found


def read_status_page(topics: Sequence[str], settings: Settings) -> Answer:
    """The overview, or a page of the router's; raises UsageProblem for one that does not exist."""
    reply = call_router(lambda api: api.get_status(topics), settings)
    page = "/".join(topics)
    if page and reply.status == 404:
        raise unknown_page(page)
    if reply.status == 500 and page in _DISABLED:
        raise _DISABLED[page]()
    if page and reply.status not in (200, 503):
        raise RouterProblem(
            f"the router has no status page {page}: {reply.text.strip() or reply.status}",
            hint="It may be disabled. See 'weave status'.",
            code=Code.UNKNOWN_PAGE,
        )
    return reply


def unknown_page(page: str) -> UsageProblem:
    return UsageProblem(
        f"unknown status page: {page}",
        hint="Pages: targets, connections, peers, dns, ipam, topology.",
        code=Code.UNKNOWN_PAGE,
    )


def list_attached_interfaces(wanted: Sequence[str], settings: Settings) -> Iterator[AttachedInterface]:
    """Interfaces of the given containers; by default, of this host and all running containers.

    Leaves out containers that are unknown, stopped, on the host network, or not attached.
    """
    from weave_cli.containers import fast_lookup
    from weave_cli.containers.facts import SHORT_ID_LENGTH

    if tuple(wanted) == (EXPOSE_OWNER,):
        yield from _list_interfaces(None, EXPOSE_OWNER)
        return
    if not wanted:
        yield from _list_interfaces(None, EXPOSE_OWNER)
        for running in fast_lookup.list_running(settings):
            if not running.is_on_host:
                yield from _list_interfaces(running.pid, running.id[:SHORT_ID_LENGTH], running.name)
    for name in wanted:
        if name == EXPOSE_OWNER:
            yield from _list_interfaces(None, name)
            continue
        found = fast_lookup.find_running(settings, name)
        if found is not None and not found.is_on_host:
            yield from _list_interfaces(found.pid, name, found.name)


def list_versions(settings: Settings, reporter: Reporter) -> Iterator[tuple[str, str]]:
    """Component and version of each running daemon, or of the image that a launch would use."""
    from weave_cli.containers import fast_lookup

    names = {"router": settings.router_container, "plugin": PLUGIN_CONTAINER, "proxy": PROXY_CONTAINER}
    for component, name in names.items():
        found = find_service(name) or fast_lookup.find_our_container(settings, name)
        if found is not None and found.version is not None and found.is_running:
            yield component, found.version
        elif fast_lookup.has_image(settings, image_name()):
            yield component, __version__
        else:
            reporter.notice(
                f"There is no image for the {component} yet; 'weave setup' builds it.",
                NoticeCode.IMAGE_ABSENT,
            )
    managed = fast_lookup.find_managed(settings)
    if managed is not None and managed.version is not None:
        yield "swarm-plugin", managed.version


def _list_interfaces(pid: int | None, owner: str, name: str = "") -> Iterator[AttachedInterface]:
    from weave_cli.host.netns import read_interfaces

    with suppress(ProcessLookupError):
        for interface in read_interfaces(pid):
            is_ours = interface.name == BRIDGE if pid is None else interface.is_guest
            if is_ours:
                yield AttachedInterface(
                    owner=owner, mac=interface.mac, addresses=interface.addresses, name=name
                )
