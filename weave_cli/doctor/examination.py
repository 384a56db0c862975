"""Runs all checks by category. A check that cannot run is a finding too. Changes nothing."""

from __future__ import annotations

import platform
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from weave_cli.api.sync import RouterClient
from weave_cli.containers import lookup
from weave_cli.containers.client import Docker
from weave_cli.doctor.checks.absent_hosts import check_absent_hosts
from weave_cli.doctor.checks.access import check_access
from weave_cli.doctor.checks.addresses import check_addresses
from weave_cli.doctor.checks.connections import check_connections
from weave_cli.doctor.checks.containers import check_allocator, check_daemon, check_managed
from weave_cli.doctor.checks.docker import check_docker, check_image
from weave_cli.doctor.checks.firewall import check_firewall
from weave_cli.doctor.checks.host import check_kernel, check_ports, check_ranges
from weave_cli.doctor.checks.leftovers import check_guests, check_leftovers, check_proxied
from weave_cli.doctor.checks.overlaps import check_overlaps
from weave_cli.doctor.checks.peers import PeerFacts, check_clocks, check_copies, check_names
from weave_cli.doctor.checks.plugin import check_plugin
from weave_cli.doctor.checks.refusals import check_refusals
from weave_cli.doctor.checks.storage import check_storage
from weave_cli.doctor.facts import engine, firewall, leftovers, machine
from weave_cli.doctor.facts.circumstances import Circumstances, read_circumstances
from weave_cli.doctor.facts.overlaps import read_container_networks
from weave_cli.doctor.facts.refusals import read_refused
from weave_cli.doctor.findings import Finding, Findings, failure, note
from weave_cli.errors import WeaveError
from weave_cli.host.bridge import read_bridge
from weave_cli.host.trial import try_kernel
from weave_cli.host.underlay import read_underlay_mtu
from weave_cli.images.builder import find_image
from weave_cli.operations.address_use import list_unrecorded, list_used
from weave_cli.operations.plugin_sockets import is_swarm_plugin_listening
from weave_cli.operations.proxy_beacon import find_proxy
from weave_cli.settings import Settings

Check = Callable[[Circumstances], Iterable[Finding]]


def _not_checked(category: str) -> Finding:
    return note(f"{category}.unchecked", "not checked: needs Docker")


def _check_daemons(around: Circumstances) -> Iterator[Finding]:
    for daemon in engine.read_daemons(around):
        if around.client is not None or daemon.found is not None:
            yield from check_daemon(daemon)
        elif daemon.is_wanted:
            yield note(f"daemons.{daemon.component}", f"the {daemon.component} was not checked: needs Docker")
    if around.managed is not None:
        serves = around.managed.is_enabled and is_swarm_plugin_listening()
        yield from check_managed(around.managed, serves=serves)
    if around.report is not None and "IPAM" in around.report:
        yield from check_allocator(around.report["IPAM"])
    if around.report is not None:
        yield check_storage(around.report.get("Storage"))


def _check_image(around: Circumstances) -> Iterable[Finding]:
    if around.client is None:
        return (_not_checked("image"),)
    return check_image(find_image(around.client), engine.list_outdated(around.client, around))


def _check_ports(around: Circumstances) -> Iterable[Finding]:
    if around.client is None and around.router is None:
        # Containers can outlive Docker, and only Docker knows which processes are the router's.
        return (_not_checked("ports"),)
    return check_ports(machine.read_ports(around), router_runs=around.router_runs)


def _check_firewall(around: Circumstances) -> Iterable[Finding]:
    return check_firewall(firewall.read_firewall(around))


def _check_access(around: Circumstances) -> Iterable[Finding]:
    router, proxy = (
        one.command if one is not None and one.is_ours and one.is_running else ()
        for one in (around.router, around.proxy)
    )
    return (*check_access(router=router, proxy=proxy), *check_refusals(read_refused(around)))


def _check_connections(around: Circumstances) -> Iterable[Finding]:
    if around.report is None:
        return ()
    bridge = read_bridge()
    mtu = None if bridge is None else bridge.mtu
    return (
        *check_connections(around.report["Router"], mtu=mtu, underlay_mtu=read_underlay_mtu()),
        *check_absent_hosts(around.report),
    )


def _check_names(around: Circumstances) -> Iterable[Finding]:
    if around.report is None:
        return ()
    router = around.report["Router"]
    us = PeerFacts(name=router["Name"], nickname=router["NickName"], skew_s=0.0)
    return (*check_copies(router.get("NameConflicts", ())), *check_names(us, around.peers))


def _check_plugin(around: Circumstances) -> Iterable[Finding]:
    if around.client is None:
        return (_not_checked("plugin"),)
    return check_plugin(engine.read_plugin(around.client, around))


def _check_containers(around: Circumstances) -> Iterator[Finding]:
    if around.client is None:
        yield _not_checked("containers")
    else:
        yield from check_guests(tuple(leftovers.read_guests(around.client)))
        yield from _check_addresses(around.client, around)
        yield from check_overlaps(read_container_networks(around.client))
        proxied = (one for one in lookup.list_running(around.client) if one.is_proxied)
        waiting = sorted(one.name for one in proxied if leftovers.still_waits(one.pid))
        names = lookup.list_proxied(around.client)
        yield from check_proxied(names, waiting, proxy_serves=find_proxy() is not None)


def _check_addresses(client: Docker, around: Circumstances) -> Iterable[Finding]:
    if around.report is None or "IPAM" not in around.report:
        return ()
    used, api = list_used(client), RouterClient(around.settings.http_address)
    return check_addresses(used, list_unrecorded(client, api, used))


def _check_leftovers(around: Circumstances) -> Iterable[Finding]:
    if around.client is None:
        return (_not_checked("leftovers"),)
    return check_leftovers(leftovers.read_leftovers(around.client, around))


#: In order of dependency: a problem in one category can cause those in later ones.
CATEGORIES: Final[tuple[tuple[str, Check], ...]] = (
    ("kernel", lambda around: check_kernel(platform.release(), try_kernel())),
    ("docker", lambda around: check_docker(engine.read_docker(around))),
    ("image", _check_image),
    ("daemons", _check_daemons),
    ("ports", _check_ports),
    ("firewall", _check_firewall),
    ("access", _check_access),
    ("ranges", lambda around: check_ranges(machine.read_ranges(around))),
    ("connections", _check_connections),
    ("clocks", lambda around: check_clocks(around.peers, around.report)),
    ("names", _check_names),
    ("plugin", _check_plugin),
    ("containers", _check_containers),
    ("leftovers", _check_leftovers),
)


def examine(settings: Settings) -> Findings:
    """All categories that have findings."""
    around = read_circumstances(settings)
    return {name: found for name, check in CATEGORIES if (found := list(_run(name, check, around)))}


def _run(name: str, check: Check, around: Circumstances) -> Iterator[Finding]:
    try:
        yield from check(around)
    except (WeaveError, OSError) as problem:
        yield failure(
            f"{name}.seen",
            f"cannot check: {problem}",
            why="problems there would stay hidden",
            mend=(problem.hint if isinstance(problem, WeaveError) else None) or "WEAVE_DEBUG=1 weave doctor",
        )
