"""Finds a name that a container is to connect to, but that `--only-networks` keeps from resolving."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, warning
from weave_cli.diagnosis.limited_names import LimitedNames, RemoteName
from weave_cli.engine.api_types import ContainerDetails
from weave_cli.engine.container_values import read_networks
from weave_cli.router_api.container_records import list_scoped_names
from weave_cli.router_api.discovery import SERVICE_LABEL
from weave_cli.router_api.report.dns import list_live_names

_CODE: Final = "dns.containers"


@dataclass(frozen=True, slots=True)
class LimitedNameCheck:
    """The check for the containers of one host."""

    names: LimitedNames
    local_names: Collection[str]
    """While a container of this host is stopped, no advice may lead to its namesake on another host."""
    nicknames: Mapping[str, str]

    def list_affected(self, used: Iterable[str], networks: Collection[str]) -> list[str]:
        """Return the `used` names that other hosts have, but weaveDNS does not serve on these networks."""
        return [
            name
            for name in sorted(used)
            if self.names.shorten(name) not in self.local_names
            and not any(remote.network in networks for remote in self.names.find(name))
            and (self.names.find_meant(name) or self.names.find_ignored(name))
        ]

    def describe(
        self, container: str, name: str, networks: Collection[str], dns_options: Mapping[str, str]
    ) -> Finding:
        """Give all steps that the container needs.

        dns_options: by network, what it lacks to query weaveDNS for the names there.
        """
        seen = f"container {container} refers to {name}, which it cannot resolve"
        meant = min(self.names.find_meant(name), key=lambda each: each.network not in networks, default=None)
        if meant is None:
            return warning(
                _CODE,
                seen,
                why="with --only-networks, weaveDNS ignores this name of another host",
                fix=advise(
                    "Connect the container that has the name to a listed network, and use its full name."
                    f" For another machine: weave dns-add ADDRESS -h {self.names.qualify(name)}"
                ),
            )
        changes = " and with ".join(_list_changes(name, meant, networks, dns_options))
        return warning(
            _CODE,
            seen,
            why=f"with --only-networks, another host's container resolves only as {meant.name},"
            f" and only on network {meant.network}",
            fix=advise(
                f"If it is meant to use the container on {self.nicknames.get(meant.origin, meant.origin)},"
                f" recreate {container} with {changes}."
            ),
        )


def _list_changes(
    name: str, meant: RemoteName, networks: Collection[str], dns_options: Mapping[str, str]
) -> Iterator[str]:
    if meant.name != name:
        yield f"{meant.name} in place of {name}"
    if meant.network not in networks:
        yield f"the network {meant.network}"
    if option := dns_options.get(meant.network):
        yield option


def list_local_names(names: LimitedNames, containers: Iterable[ContainerDetails]) -> set[str]:
    """Return the names that this host has added, and those of its containers, without the domain."""
    local = {names.shorten(entry["Hostname"]) for entry in list_live_names(names.own)}
    for details in containers:
        own = (details["Name"].removeprefix("/"), (details["Config"].get("Labels") or {}).get(SERVICE_LABEL))
        for network, endpoint in read_networks(details).items():
            local |= list_scoped_names(filter(None, (*own, *(endpoint.get("Aliases") or ()))), network)
    return local
