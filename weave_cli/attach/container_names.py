"""Adds and removes the names of containers that `weave attach` or the proxy attaches."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from weave_cli.base.errors import RouterError
from weave_cli.engine.facts import RunningContainer
from weave_cli.net.addresses import Cidr
from weave_cli.router_api.sync import RouterClient


def add_container_names(api: RouterClient, container: RunningContainer, cidrs: Sequence[Cidr]) -> None:
    """Register the container's names for the addresses, unless there is no router or no weaveDNS."""
    for fqdn in list_names(api, container):
        for cidr in cidrs:
            with suppress(RouterError):
                api.add_name(
                    container.id, cidr.address, fqdn, check_alive=True, is_hostname=fqdn == container.fqdn
                )


def remove_container_names(api: RouterClient, container_id: str, cidrs: Sequence[Cidr]) -> None:
    """Remove the container's names for these addresses, which may now be reassigned."""
    for cidr in cidrs:
        with suppress(RouterError):
            api.remove_names(container_id, cidr.address)


def list_names(api: RouterClient, container: RunningContainer) -> tuple[str, ...]:
    domain = None
    if container.is_proxied:
        with suppress(RouterError):
            domain = api.find_domain()
    return container.list_names(domain)
