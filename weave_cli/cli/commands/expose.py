"""The commands expose and hide.

The router does the work, and restores it after a reboot. If no router runs, these commands add and remove
fixed addresses themselves, and the next router takes them over.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import click

from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.interrupts import FINISHED, undone_by, uninterruptible
from weave_cli.base.names import EXPOSE_OWNER
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.options import addresses_argument, split_addresses_only
from weave_cli.cli.framework.output_options import answer_addresses, dry_run_option, print_dry_run
from weave_cli.cli.framework.session import root_session
from weave_cli.deploy.router_call import explain_unreachable, is_router_down
from weave_cli.net.addresses import AddressSpec, Cidr, FromSubnet


@command("expose")
@click.option("-h", "fqdn", metavar="FQDN", help="Add this name for the addresses to weaveDNS")
@click.option("--without-masquerade", is_flag=True, help="Do not masquerade traffic between subnets")
@addresses_argument
def expose(*, arguments: tuple[str, ...], fqdn: str | None, without_masquerade: bool) -> None:
    """Give this host addresses on the weave network.

    Prints the addresses. ADDRESS is the same as for 'weave attach'. The host can then reach containers in
    those subnets, and they can reach other networks through it. Addresses and names stay across
    reboots until 'weave hide'. Repeat the command to add more names.
    """
    specs = split_addresses_only(arguments)
    with root_session() as (settings, progress):
        cidrs = add_addresses(settings, specs, progress, fqdn=fqdn, masquerades=not without_masquerade)
    if fqdn is not None:
        from weave_cli.cli.commands.dns import warn_if_not_added

        warn_if_not_added(fqdn)
    answer_addresses(cidrs)


@command("hide")
@dry_run_option
@addresses_argument
def hide(*, arguments: tuple[str, ...], dry_run: bool) -> None:
    """Remove this host's addresses on the weave network.

    Prints the addresses. Use the same ADDRESS as for 'weave expose'.
    """
    specs = split_addresses_only(arguments)
    with root_session() as (settings, progress):
        if dry_run:
            from weave_cli.cli.commands.dry_run import plan_hide

            print_dry_run(plan_hide(settings, specs))
            return
        cidrs = remove_addresses(settings, specs, progress)
    answer_addresses(cidrs)


def add_addresses(
    settings: Settings,
    specs: Sequence[AddressSpec],
    reporter: Reporter,
    *,
    fqdn: str | None,
    masquerades: bool,
) -> tuple[Cidr, ...]:
    """Give the host the addresses, and return them in the order of the specs."""
    from weave_cli.attach import address_claims
    from weave_cli.base import lock
    from weave_cli.host.devices.bridge import read_exposed
    from weave_cli.router_api.sync import RouterClient, RouterUnreachable

    api = RouterClient(settings.http_address)

    def undo(before: Sequence[Cidr]) -> None:
        for cidr in address_claims.find_obtained(api, EXPOSE_OWNER, specs):
            if cidr not in before:
                with suppress(RouterError):
                    api.hide(cidr)
                with suppress(HostError):
                    _hide_here(settings, cidr)
                with suppress(RouterError):
                    api.release(EXPOSE_OWNER, cidr.address)

    with lock.owner_lock(EXPOSE_OWNER, reporter), undone_by(partial(undo, read_exposed() or ())):
        cidrs = address_claims.claim_addresses(
            api, EXPOSE_OWNER, specs, settings, reporter, check_alive=False
        )
        with lock.host_lock(reporter) as has_waited, uninterruptible():
            if has_waited:
                address_claims.check_still_owned(api, EXPOSE_OWNER, specs, cidrs, settings)
            for spec, cidr in zip(specs, cidrs, strict=True):
                try:
                    api.expose(cidr, masquerades=masquerades)
                except RouterUnreachable as error:
                    if isinstance(spec, FromSubnet) or not is_router_down(settings):
                        raise explain_unreachable(error, settings) from error
                    _expose_here(settings, cidr, reporter, masquerades=masquerades)
                for one in () if fqdn is None else address_claims.with_ipv6(api, [cidr]):
                    with suppress(RouterError):
                        api.add_name(EXPOSE_OWNER, one.address, fqdn or "", check_alive=False)
    return cidrs


def remove_addresses(
    settings: Settings, specs: Sequence[AddressSpec], reporter: Reporter
) -> tuple[Cidr, ...]:
    """Returns those that the specs mean, whether the host had them or not."""
    from weave_cli.attach import address_claims
    from weave_cli.base import lock
    from weave_cli.host.devices.bridge import read_exposed
    from weave_cli.router_api.sync import RouterClient, RouterUnreachable

    api = RouterClient(settings.http_address)
    with lock.owner_lock(EXPOSE_OWNER, reporter):
        allocated, cidrs = address_claims.find_addresses(api, EXPOSE_OWNER, specs, settings)
        with lock.host_lock(reporter), uninterruptible(FINISHED):
            had = (*allocated, *(read_exposed() or ()))
            for cidr in cidrs:
                try:
                    api.hide(cidr)
                except RouterUnreachable as error:
                    if not is_router_down(settings):
                        raise explain_unreachable(error, settings) from error
                    _hide_here(settings, cidr)
                with suppress(RouterError):
                    api.remove_names(EXPOSE_OWNER, cidr.address)
            address_claims.release_all(api, EXPOSE_OWNER, allocated, cidrs)
    address_claims.warn_of_missing_addresses("This host", EXPOSE_OWNER, cidrs, had, reporter)
    return cidrs


def _expose_here(settings: Settings, cidr: Cidr, reporter: Reporter, *, masquerades: bool) -> None:
    from weave_cli.attach.bridge import ensure_bridge, firewall_facts
    from weave_cli.host.devices import bridge
    from weave_cli.host.firewall import iptables, rules

    ensure_bridge(settings, reporter)
    others = [one for one in bridge.read_exposures() if one.cidr != cidr]
    bridge.ensure_exposed([cidr])
    exposures = (*others, rules.Exposure(cidr, masquerades))
    iptables.ensure_rules_without_router(firewall_facts(settings, exposures))


def _hide_here(settings: Settings, cidr: Cidr) -> None:
    from weave_cli.attach.bridge import firewall_facts
    from weave_cli.host.devices import bridge
    from weave_cli.host.firewall import iptables

    others = tuple(one for one in bridge.read_exposures() if one.cidr != cidr)
    if bridge.remove_exposed(cidr):
        iptables.ensure_rules_without_router(firewall_facts(settings, others))
