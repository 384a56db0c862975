"""Adds and removes the host's own addresses on the weave network.

The router does the work, and restores it after a reboot. If no router is running, fixed addresses are added
and removed here, and the next router adopts them.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from weave_cli.attach import address_claims
from weave_cli.attach.bridge import ensure_bridge, firewall_facts
from weave_cli.attach.records import remove_container_names
from weave_cli.base import lock
from weave_cli.base.constants import EXPOSE_OWNER, MESH_NETWORK
from weave_cli.base.errors import HostError, RouterError, UsageError
from weave_cli.base.interrupts import FINISHED, undone_by, uninterruptible
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.commands.dns_actions import warn_if_not_added
from weave_cli.cli.commands.dry_run import plan_hide
from weave_cli.cli.commands.expose_dns import explain_names, updating_resolved
from weave_cli.cli.commands.expose_network import (
    explain_admission,
    expose_network,
    hide_network,
    plan_hide_network,
    report_no_longer_admitted,
)
from weave_cli.cli.framework.options import split_addresses_only
from weave_cli.cli.framework.output_options import emit_addresses, print_dry_run
from weave_cli.cli.framework.session import root_session
from weave_cli.deploy.config.stored_limit import refuse_if_limited
from weave_cli.deploy.systemd.boot_guard import update_boot_guard
from weave_cli.host.devices.bridge import announce_exposed, ensure_exposed, read_exposed, remove_exposed
from weave_cli.host.firewall.facts import Exposure
from weave_cli.host.firewall.own_rules import (
    ensure_rules_without_router,
    list_closed_exposures,
    read_exposures,
)
from weave_cli.host.system.pending_exposures import remove_pending, save_pending
from weave_cli.local.router_call import call_router, explain_unreachable, is_router_down, wait_for_router
from weave_cli.net.addresses import AddressSpec, Cidr, FromSubnet, list_unused
from weave_cli.net.only_networks import Use
from weave_cli.router_api.exposures import list_exposures, parse_sources, set_automatic_dns
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.sync import RouterClient, RouterUnreachableError


def expose(
    *,
    arguments: tuple[str, ...],
    network: str | None,
    allow_from: tuple[str, ...],
    dns: bool | None,
    fqdn: str | None,
    without_masquerade: bool,
) -> None:
    specs = _parse_addresses(arguments, network)
    sources = parse_sources(allow_from)
    if network is not None and without_masquerade:
        raise UsageError(
            "--without-masquerade cannot be used with --network",
            hint="Omit it: containers on an isolated network have no route back to other machines.",
        )
    with root_session() as (settings, progress):
        refuse_if_limited(Use.EXPOSURE)
        wait_for_router(settings)
        if network is not None:
            cidrs = expose_network(
                settings, network, progress, allow_from=sources, wants_dns=dns is not False, fqdn=fqdn
            )
            _update_boot_guard(settings, progress)
        else:
            if dns is not None:  # fail before any change if the router is stopped
                call_router(lambda api: api.send(list_exposures()), settings)
            before = _find_automatic(settings)
            cidrs = add_addresses(
                settings, specs, progress, fqdn=fqdn, masquerades=not without_masquerade, allow_from=sources
            )
            if dns is not None:
                _set_dns(settings, progress, wants_dns=dns)
            _update_boot_guard(settings, progress)
            if after := _find_automatic(settings):
                explain_admission(settings, before, after, progress)
                if sources and not after["AllowFrom"]:
                    progress.notice(
                        "WARNING: the router is of an earlier release, and has ignored --allow-from."
                        " Run 'weave relaunch', and then repeat this command."
                    )
    if fqdn is not None:
        warn_if_not_added(fqdn)
    emit_addresses(cidrs)


def hide(*, arguments: tuple[str, ...], network: str | None, dry_run: bool) -> None:
    specs = _parse_addresses(arguments, network)
    with root_session() as (settings, progress):
        wait_for_router(settings)
        if dry_run:
            print_dry_run(
                plan_hide(settings, specs) if network is None else plan_hide_network(settings, network)
            )
            return
        if network is not None:
            cidrs = hide_network(settings, network, progress)
        else:
            cidrs = remove_addresses(settings, specs, progress)
        _update_boot_guard(settings, progress)
    emit_addresses(cidrs)


def _update_boot_guard(settings: Settings, reporter: Reporter) -> None:
    with uninterruptible(FINISHED), lock.host_lock(reporter):
        update_boot_guard(RouterClient(settings.http_address), reporter)


def _find_automatic(settings: Settings) -> ExposureStatus | None:
    with suppress(RouterError):  # fixed addresses need no router
        rows = RouterClient(settings.http_address).send(list_exposures())
        return next((row for row in rows if not row["Network"]), None)
    return None


def _parse_addresses(arguments: Sequence[str], network: str | None) -> tuple[AddressSpec, ...]:
    if network is not None and arguments:
        raise UsageError(
            "an address cannot be used with --network", hint="Omit it: weave chooses the host's address."
        )
    return split_addresses_only(arguments)


def _set_dns(settings: Settings, reporter: Reporter, *, wants_dns: bool) -> None:
    api = RouterClient(settings.http_address)
    with uninterruptible(FINISHED), updating_resolved(api, reporter):
        exposures = api.send(set_automatic_dns(wants_dns=wants_dns))
    if wants_dns:
        explain_names(exposures, "", reporter)


def add_addresses(
    settings: Settings,
    specs: Sequence[AddressSpec],
    reporter: Reporter,
    *,
    fqdn: str | None,
    masquerades: bool,
    allow_from: Sequence[Cidr] = (),
) -> tuple[Cidr, ...]:
    """Give the host the addresses, and return them in the order of the specs."""
    api = RouterClient(settings.http_address)
    bridge = HostBridge(settings)

    def undo(before: Sequence[Cidr]) -> None:
        for cidr in address_claims.find_obtained(api, EXPOSE_OWNER, specs):
            if cidr not in before:
                with suppress(RouterError):
                    api.hide(cidr)
                with suppress(HostError):
                    _hide_without_router(bridge, cidr)
                with suppress(HostError):
                    _release_unused(api, bridge, [cidr], allocated=())

    with lock.owner_lock(EXPOSE_OWNER, reporter), undone_by(partial(undo, bridge.list_addresses())):
        cidrs = address_claims.claim_addresses(
            api, EXPOSE_OWNER, specs, settings, reporter, check_alive=False
        )
        with lock.host_lock(reporter) as has_waited, uninterruptible():
            if has_waited:
                address_claims.check_still_owned(api, EXPOSE_OWNER, specs, cidrs, settings)
            for spec, cidr in zip(specs, cidrs, strict=True):
                try:
                    api.expose(cidr, masquerades=masquerades, allow_from=allow_from)
                    remove_pending(cidr)
                except RouterUnreachableError as error:
                    if isinstance(spec, FromSubnet) or not is_router_down(settings):
                        raise explain_unreachable(error, settings) from error
                    _expose_without_router(bridge, Exposure(cidr, masquerades, tuple(allow_from)), reporter)
                for named in () if fqdn is None else address_claims.with_ipv6(api, [cidr]):
                    with suppress(RouterError):
                        api.add_name(EXPOSE_OWNER, named.address, fqdn or "", check_alive=False)
    return cidrs


def remove_addresses(
    settings: Settings, specs: Sequence[AddressSpec], reporter: Reporter
) -> tuple[Cidr, ...]:
    """Remove the addresses that the specs select, and return them even if the host did not have them."""
    api = RouterClient(settings.http_address)
    bridge = HostBridge(settings)
    with lock.owner_lock(EXPOSE_OWNER, reporter):
        allocated, cidrs = address_claims.find_addresses(api, EXPOSE_OWNER, specs, settings)
        with lock.host_lock(reporter), uninterruptible(FINISHED), updating_resolved(api, reporter):
            present = bridge.list_addresses()
            for cidr in cidrs:
                try:
                    api.hide(cidr)
                except RouterUnreachableError as error:
                    if not is_router_down(settings):
                        raise explain_unreachable(error, settings) from error
                    _hide_without_router(bridge, cidr)
            _release_unused(api, bridge, cidrs, allocated)
    address_claims.warn_about_missing_addresses(
        "This host", EXPOSE_OWNER, cidrs, present, allocated, reporter
    )
    return cidrs


def _release_unused(
    api: RouterClient, bridge: HostBridge, cidrs: Sequence[Cidr], allocated: Sequence[Cidr]
) -> None:
    unused = list_unused(cidrs, bridge.list_addresses())
    remove_container_names(api, EXPOSE_OWNER, unused)
    address_claims.release_all(api, EXPOSE_OWNER, allocated, unused)


def _expose_without_router(bridge: HostBridge, wanted: Exposure, reporter: Reporter) -> None:
    cidr = wanted.cidr
    before = {exposure.cidr: exposure for exposure in bridge.list_exposures()}
    admitted = before.pop(cidr, Exposure(cidr)).allow_from
    # After a reboot or a flush of the firewall, only the router knows the list that this one replaces.
    is_known = bool(admitted) or cidr in bridge.list_closed()
    bridge.add(cidr, reporter)
    bridge.set_rules((*before.values(), wanted))
    save_pending(wanted)
    if dropped := [str(old) for old in admitted if not any(new.covers(old) for new in wanted.allow_from)]:
        report_no_longer_admitted(MESH_NETWORK, dropped, reporter)
    elif not is_known and not wanted.allow_from:
        reporter.notice(
            f"No other machine is admitted to {cidr.subnet}, even if one was before."
            " To admit one, add --allow-from."
        )


def _hide_without_router(bridge: HostBridge, cidr: Cidr) -> None:
    others = tuple(exposure for exposure in bridge.list_exposures() if exposure.cidr != cidr)
    remove_pending(cidr)
    if bridge.remove(cidr):
        bridge.set_rules(others)


class HostBridge:
    """The weave bridge's addresses and their firewall rules."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def list_addresses(self) -> tuple[Cidr, ...]:
        return tuple(read_exposed() or ())

    def list_exposures(self) -> tuple[Exposure, ...]:
        return read_exposures()

    def list_closed(self) -> Sequence[Cidr]:
        return list_closed_exposures()

    def add(self, cidr: Cidr, reporter: Reporter) -> None:
        ensure_bridge(self._settings, reporter)
        announce_exposed(ensure_exposed([cidr]))

    def remove(self, cidr: Cidr) -> bool:
        """Return whether the bridge had the address."""
        return remove_exposed(cidr)

    def set_rules(self, exposures: tuple[Exposure, ...]) -> None:
        ensure_rules_without_router(firewall_facts(self._settings, exposures))
