"""Gives this host addresses on the weave bridge, with names and NAT rules.

The router does the work, and restores it after a reboot. If no router runs, this module adds fixed addresses
itself, and the next router takes them over.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress

from weave_cli.addresses import AddressSpec, Cidr, FromSubnet
from weave_cli.api.sync import RouterClient, RouterUnreachable
from weave_cli.errors import HostProblem, RouterProblem
from weave_cli.host.bridge import ensure_exposed, read_exposed, read_exposures, remove_exposed
from weave_cli.host.iptables import ensure_rules_without_router
from weave_cli.host.rules import Exposure
from weave_cli.interrupts import FINISHED, unbroken, undone_by
from weave_cli.names import EXPOSE_OWNER
from weave_cli.operations.address_claims import (
    check_still_owned,
    claim_addresses,
    find_addresses,
    find_obtained,
    release_all,
    warn_of_missing_addresses,
)
from weave_cli.operations.bridge import ensure_bridge, firewall_facts
from weave_cli.operations.lock import host_lock, owner_lock
from weave_cli.operations.reporter import Reporter
from weave_cli.operations.router_call import explain_unreachable, is_router_down
from weave_cli.settings import Settings


def expose(
    settings: Settings,
    specs: Sequence[AddressSpec],
    reporter: Reporter,
    *,
    fqdn: str | None,
    masquerades: bool,
) -> tuple[Cidr, ...]:
    """Give the host the addresses, and return them in the order of the specs."""
    api = RouterClient(settings.http_address)
    with owner_lock(EXPOSE_OWNER, reporter), _undo_on_failure(api, settings, specs):
        cidrs = claim_addresses(api, EXPOSE_OWNER, specs, settings, reporter, check_alive=False)
        with host_lock(reporter) as has_waited, unbroken():
            if has_waited:
                check_still_owned(api, EXPOSE_OWNER, specs, cidrs, settings)
            for spec, cidr in zip(specs, cidrs, strict=True):
                try:
                    api.expose(cidr, masquerades=masquerades)
                except RouterUnreachable as problem:
                    if isinstance(spec, FromSubnet):
                        raise explain_unreachable(problem, settings) from problem
                    _check_down(problem, settings)
                    _expose_here(settings, Exposure(cidr, masquerades), reporter)
                if fqdn is not None:
                    with suppress(RouterProblem):
                        api.add_name(EXPOSE_OWNER, cidr.address, fqdn, check_alive=False)
    return cidrs


def hide(settings: Settings, specs: Sequence[AddressSpec], reporter: Reporter) -> tuple[Cidr, ...]:
    """Remove addresses, and return those that the specs mean, whether the host had them or not."""
    api = RouterClient(settings.http_address)
    with owner_lock(EXPOSE_OWNER, reporter):
        allocated, cidrs = find_addresses(api, EXPOSE_OWNER, specs, settings)
        with host_lock(reporter), unbroken(FINISHED):
            had = (*allocated, *(read_exposed() or ()))
            for cidr in cidrs:
                try:
                    api.hide(cidr)
                except RouterUnreachable as problem:
                    _check_down(problem, settings)
                    _hide_here(settings, cidr)
                with suppress(RouterProblem):
                    api.remove_names(EXPOSE_OWNER, cidr.address)
            release_all(api, EXPOSE_OWNER, allocated, cidrs)
    warn_of_missing_addresses("This host", EXPOSE_OWNER, cidrs, had, reporter)
    return cidrs


def _check_down(problem: RouterUnreachable, settings: Settings) -> None:
    if not is_router_down(settings):
        raise explain_unreachable(problem, settings) from problem


def _expose_here(settings: Settings, exposure: Exposure, reporter: Reporter) -> None:
    ensure_bridge(settings, reporter)
    others = (one for one in read_exposures() if one.cidr != exposure.cidr)
    ensure_exposed([exposure.cidr])
    ensure_rules_without_router(firewall_facts(settings, (*others, exposure)))


def _hide_here(settings: Settings, cidr: Cidr) -> None:
    others = tuple(one for one in read_exposures() if one.cidr != cidr)
    if remove_exposed(cidr):
        ensure_rules_without_router(firewall_facts(settings, others))


def _undo_on_failure(
    api: RouterClient, settings: Settings, specs: Sequence[AddressSpec]
) -> AbstractContextManager[None]:
    """On errors and interrupts, restore the bridge and release addresses that it did not have before."""
    before = read_exposed() or ()

    def undo() -> None:
        for cidr in find_obtained(api, EXPOSE_OWNER, specs):
            if cidr not in before:
                with suppress(RouterProblem):
                    api.hide(cidr)
                with suppress(HostProblem):
                    _hide_here(settings, cidr)
                with suppress(RouterProblem):
                    api.release(EXPOSE_OWNER, cidr.address)

    return undone_by(undo)
