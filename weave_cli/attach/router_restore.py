"""After a router's start, registers containers and this host with their addresses and names.

The router remembers addresses that it allocated, but not names, and not addresses that were claimed without
it. Containers on Docker networks are registered by the plugin, but for addresses: without the volume weavedb
neither router nor plugin knows any, and would allocate them again.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from weave_cli.attach.address_use import list_attached, list_exposed, list_given_by_docker, warn_of_conflicts
from weave_cli.attach.dns import add_container_names
from weave_cli.attach.name_transfer import restore_names
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.reporter import Reporter
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker
from weave_cli.router_api.allocation_pause import pause_allocation
from weave_cli.router_api.report.address_use import GivenBy, UsedAddress
from weave_cli.router_api.sync import RouterClient

_CONTAINER_ID = re.compile(r"[0-9a-f]{64}")
#: Parts of the router's errors for an address that another host, or another owner here, has.
_CONFLICTS = (" is owned by other peer ", " already in use", " is already owned by ")


@contextmanager
def registering_addresses(client: Docker, api: RouterClient, reporter: Reporter) -> Iterator[None]:
    """Start the router inside. It gives out no address before it knows which ones are in use here.

    Then warns of those that other hosts have, too.
    """
    with pause_allocation():
        yield
        used = restore_router_state(client, api, reporter)
    restore_names(client, api, reporter)
    warn_of_conflicts(client, api, used, reporter)


def restore_router_state(client: Docker, api: RouterClient, reporter: Reporter) -> Sequence[UsedAddress]:
    """Claim addresses and register names; returns all addresses that are in use here.

    Failures are only reported, because traffic works without it. Conflicts are not: `warn_of_conflicts` finds
    them.
    """
    reporter.progress("registering containers with the router")
    # List owners before containers, so that a new container's addresses are not released.
    owners = api.list_owned()
    _release_removed_containers(client, api, owners)
    used = [*list_given_by_docker(client), *list_exposed()]
    for one in used:
        if one.given_by is not GivenBy.DOCKER or one.owner not in owners:
            _claim(api, one, reporter)
    for found in lookup.list_running(client):
        attached = list(list_attached(found))
        for one in attached:
            _claim(api, one, reporter)
        if found.has_own_network:
            add_container_names(api, found, [one.cidr for one in attached])
        used += attached
    return used


def _release_removed_containers(client: Docker, api: RouterClient, owners: Collection[str]) -> None:
    """Release addresses of containers that were removed while no router ran.

    Those of stopped ones, which may be started again, are AddressReaper's.
    """
    containers = [owner for owner in owners if _CONTAINER_ID.fullmatch(owner)]
    if containers:
        known = lookup.list_ids(client)
        for owner in containers:
            if owner not in known:
                api.release_all(owner)


def _claim(api: RouterClient, used: UsedAddress, reporter: Reporter) -> None:
    is_container = used.given_by is GivenBy.ATTACH
    try:
        api.claim(used.owner, used.cidr, check_alive=is_container, no_error_on_unknown=True)
    except RouterError as error:
        if not any(words in error.message for words in _CONFLICTS):
            reporter.notice(f"WARNING: {used.user}: {error.message}", NoticeCode.UNCLAIMED)
