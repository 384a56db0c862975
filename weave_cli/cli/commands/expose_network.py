"""Adds and removes the host's own address on an isolated network. The router does the work."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from weave_cli.base import lock
from weave_cli.base.constants import MESH_NETWORK
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.base.fixes import Message
from weave_cli.base.interrupts import FINISHED, uninterruptible
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.commands.expose_dns import explain_names, updating_resolved
from weave_cli.cli.doctor.checks.exposure_routing import check_admitted_hosts, check_exposed_routes
from weave_cli.cli.doctor.peer_facts import read_peers
from weave_cli.deploy.systemd.boot_guard import plan_boot_guard_removal
from weave_cli.diagnosis.exposures import list_no_longer_admitted, name_network
from weave_cli.host.system.sysctls import list_disabled_forwarding
from weave_cli.local.router_call import call_router
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api import exposures
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.sync import RouterClient


def expose_network(
    settings: Settings,
    name: str,
    reporter: Reporter,
    *,
    allow_from: Sequence[Cidr],
    wants_dns: bool,
    fqdn: str | None,
) -> tuple[Cidr, ...]:
    """Expose the host on the network, and return its IPv4 address there."""
    api = RouterClient(settings.http_address)
    with lock.host_lock(reporter):
        before = _read_exposure(settings, name)
        reporter.progress("waiting for an address")
        with uninterruptible(FINISHED), updating_resolved(api, reporter):
            after = api.send(
                exposures.expose_network(name, allow_from=allow_from, wants_dns=wants_dns, fqdn=fqdn)
            )
    if exposure := _find(after, name):
        explain_admission(settings, before, exposure, reporter)
    if wants_dns:
        explain_names(after, name, reporter)
    return _list_ipv4(exposure)


def explain_admission(
    settings: Settings, before: ExposureStatus | None, exposure: ExposureStatus, reporter: Reporter
) -> None:
    """Say which machines are no longer admitted to a network, and what keeps the others from reaching it."""
    sources = exposure["AllowFrom"]
    if before and (dropped := list_no_longer_admitted(before, exposure)):
        report_no_longer_admitted(name_network(exposure), dropped, reporter)
    for sysctl in list_disabled_forwarding(sources):
        reporter.notice(
            f"WARNING: this host does not route for other machines: {sysctl} is 0. See 'weave doctor'."
        )
    findings = list(check_exposed_routes(exposure))
    if sources:
        reporter.progress("asking other hosts for their addresses")
        router = RouterClient(settings.http_address).read_report()["Router"]
        findings += check_admitted_hosts(exposure, router, read_peers(settings))
    for finding in findings:
        remedy = "\nTo fix it:" if finding.fix else ""
        reporter.notice(Message(f"WARNING: {finding.message}, so {finding.why}.{remedy}", finding.fix))


def report_no_longer_admitted(network: str, sources: Sequence[str], reporter: Reporter) -> None:
    reporter.notice(
        f"No longer admitted to network {network}: {' '.join(sources)}. To undo this, add --allow-from."
    )


def hide_network(settings: Settings, name: str, reporter: Reporter) -> tuple[Cidr, ...]:
    """Remove the host from the network, and return the IPv4 address that it had."""
    with lock.host_lock(reporter):
        if exposure := _read_exposure(settings, name):
            with uninterruptible(FINISHED):
                RouterClient(settings.http_address).send(exposures.hide_network(name))
        else:
            reporter.notice(f"This host is not exposed on network {name}.", NoticeCode.NOTHING_TO_DO)
    return _list_ipv4(exposure)


def plan_hide_network(settings: Settings, name: str) -> Iterator[PlannedAction]:
    if exposure := _read_exposure(settings, name):
        yield removal("interface", exposure["Device"], f"on network {name}")
        for cidr in exposure["Addresses"]:
            yield PlannedAction(act="release", kind="address", name=cidr.partition("/")[0])
        yield from plan_boot_guard_removal(RouterClient(settings.http_address), name)


def _read_exposure(settings: Settings, name: str) -> ExposureStatus | None:
    """Return the host's exposure on the network, if any. Raises UsageError for an unknown network."""
    exposure = _find(call_router(lambda api: api.send(exposures.list_exposures()), settings), name)
    if exposure or any(network.name == name for network in call_router(RouterClient.list_networks, settings)):
        return exposure
    if name == MESH_NETWORK:
        raise UsageError(f"{name} is the automatic network", hint="Omit --network.")
    raise UsageError(
        f"no such shared network: {name!r:.80}",
        hint="'weave network ls' lists them. Create one with 'weave network create'.",
    )


def _find(rows: Iterable[ExposureStatus], name: str) -> ExposureStatus | None:
    return next((row for row in rows if name and row["Network"] == name), None)


def _list_ipv4(exposure: ExposureStatus | None) -> tuple[Cidr, ...]:
    """Plain `weave expose` also prints only IPv4, so that `$(weave expose)` is one address."""
    return tuple(map(parse_cidr, exposure["Addresses"][:1])) if exposure else ()
