"""Reads `x-weave-hosts`, and decides which services run on this host. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import NamedTuple

from weave_cli.base.escaping import escape_line, join_words
from weave_cli.cli.place.compose import HOSTS_KEY, Config, ProjectError, list_partners, list_services


class Declaration(NamedTuple):
    hosts: Mapping[str, frozenset[str]]
    """The peer names of each service's hosts."""
    explicit: Set[str]
    """The services that name their hosts themselves."""

    def list_services(self, peer: str) -> frozenset[str]:
        return frozenset(name for name, hosts in self.hosts.items() if peer in hosts)


def read_declaration(config: Config, nicknames: Mapping[str, str]) -> Declaration | None:
    """Return None if the project declares nothing. nicknames: of all hosts, by peer name."""
    services = list_services(config)
    explicit = {name for name, service in services.items() if HOSTS_KEY in service}
    if not explicit and HOSTS_KEY not in config:
        return None
    hosts = {
        name: _read_hosts(service.get(HOSTS_KEY, config.get(HOSTS_KEY)), name, nicknames)
        for name, service in services.items()
    }
    return Declaration(hosts, explicit)


def _read_hosts(value: object, service: str, nicknames: Mapping[str, str]) -> frozenset[str]:
    names = value if isinstance(value, list) else [value]
    if not names or any(name in (None, "") for name in names):
        raise ProjectError(
            f"service {service} has no host",
            hint=f"Give it '{HOSTS_KEY}: HOST', or put that at the top of the file, for all other services.",
        )
    if not all(isinstance(name, str | int) for name in names):
        raise ProjectError(
            f"{HOSTS_KEY} of service {service} is neither a host's name nor a list of names",
            hint=f"Write '{HOSTS_KEY}: home', or '{HOSTS_KEY}: [home, server]' for replicas.",
        )
    return frozenset(_find_host(str(name), service, nicknames) for name in names)


def _find_host(name: str, service: str, nicknames: Mapping[str, str]) -> str:
    matches = sorted(peer for peer, nickname in nicknames.items() if name.lower() in (peer, nickname.lower()))
    if not matches:
        raise ProjectError(
            f"service {service} is to run on {escape_line(name):.80}, but the mesh has no such host",
            hint=f"Correct {HOSTS_KEY}, let that host join first, or rename one with"
            f" 'weave relaunch --nickname NAME'. The hosts are: {', '.join(sorted(nicknames.values()))}",
        )
    if len(matches) > 1:
        raise ProjectError(
            f"service {service} is to run on {escape_line(name)}, but {len(matches)} hosts have that name",
            hint="Give one of them another name with 'weave relaunch --nickname NAME', or remove one that is"
            f" gone. Or put a peer name into {HOSTS_KEY}: {', '.join(matches)}",
        )
    return matches[0]


def check_selection(config: Config, here: Set[str], declared: Set[str] | None) -> None:
    """Raise ProjectError unless this host can run exactly these services."""
    services = list_services(config)
    if unknown := sorted(here - services.keys()):
        raise ProjectError(
            f"project {config['name']} has no service {escape_line(unknown[0])}",
            hint=f"Its services are: {', '.join(services)}",
        )
    if declared is not None and here != declared:
        raise ProjectError(
            f"the project declares other services for this host: {join_words(sorted(declared)) or 'none'}",
            hint=f"Change {HOSTS_KEY} in its file if that is wrong, and run 'weave place --apply'.",
        )
    for name in sorted(here):
        if missing := [other for other in list_partners(services[name]) if other in services.keys() - here]:
            raise ProjectError(
                f"service {name} uses a namespace or the volumes of {missing[0]}",
                hint="Place both on one host.",
            )
