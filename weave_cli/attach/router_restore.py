"""After a router's start, registers containers and this host with their addresses and names.

The router remembers the addresses that it allocated, but not names, and not addresses that were assigned
while it was down. The plugin registers containers on Docker networks, but their addresses are claimed here:
if the weavedb volume was lost, neither router nor plugin knows them, and they would be allocated again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from weave_cli.attach.address_use import (
    list_assigned_by_docker,
    list_attached,
    list_exposed,
    warn_about_conflicts,
)
from weave_cli.attach.dns import add_container_names
from weave_cli.attach.name_transfer import restore_names
from weave_cli.attach.records import publish_record
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.reporter import Reporter
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import CONTAINER_ID
from weave_cli.router_api.allocation_pause import pause_allocation
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.report.address_use import AddressSource, UsedAddress
from weave_cli.router_api.sync import RouterClient

_CONFLICT_REASONS = (Reason.OWNED_BY_PEER, Reason.ADDRESS_IN_USE, Reason.ADDRESS_IN_USE_OUTSIDE_RANGE)


@contextmanager
def registering_addresses(client: Docker, api: RouterClient, reporter: Reporter) -> Iterator[None]:
    """Wrap the router's start, so that it allocates nothing until it knows the addresses in use here.

    Afterwards, warns about addresses that are also in use on other hosts.
    """
    with pause_allocation():
        yield
        used = restore_router_state(client, api, reporter)
    restore_names(client, api, reporter)
    warn_about_conflicts(client, api, used, reporter)


def restore_router_state(client: Docker, api: RouterClient, reporter: Reporter) -> Sequence[UsedAddress]:
    """Claim addresses and register names; returns all addresses that are in use here.

    Failures only cause a warning, because traffic flows regardless. Conflicts are left to
    `warn_about_conflicts`.
    """
    reporter.progress("registering containers with the router")
    # List owners before containers, so that a new container's addresses are not released.
    owners = api.list_owned()
    _release_removed_containers(client, api, owners)
    used = [*list_assigned_by_docker(client), *list_exposed()]
    for address in used:
        if address.assigned_by is not AddressSource.DOCKER or address.owner not in owners:
            _claim(api, address, reporter)
    for container in lookup.list_running(client):
        attached = list(list_attached(container))
        for address in attached:
            _claim(api, address, reporter)
        if attached:
            publish_record(client, api, container)
        if container.has_own_network:
            add_container_names(api, container, [address.cidr for address in attached])
        used += attached
    return used


def _release_removed_containers(client: Docker, api: RouterClient, owners: Collection[str]) -> None:
    """Release addresses of containers that were removed while no router was running.

    AddressReaper handles stopped containers, which may be started again.
    """
    containers = [owner for owner in owners if CONTAINER_ID.fullmatch(owner)]
    if containers:
        known = lookup.list_ids(client)
        for owner in containers:
            if owner not in known:
                api.release_all(owner)


def _claim(api: RouterClient, used: UsedAddress, reporter: Reporter) -> None:
    is_container = used.assigned_by is AddressSource.ATTACH
    try:
        api.claim(used.owner, used.cidr, check_alive=is_container, no_error_on_unknown=True)
    except RouterError as error:
        if not (isinstance(error, RequestRefusedError) and error.reason in _CONFLICT_REASONS):
            reporter.notice(f"WARNING: {used.user}: {error.message}", NoticeCode.UNCLAIMED)
