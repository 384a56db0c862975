"""Finds a short name, such as `db`, that a container is to connect to, but only weaveDNS could resolve."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.cli.doctor.checks.docker_dns import list_values
from weave_cli.engine.api_types import ContainerConfig
from weave_cli.engine.container_values import list_config_words
from weave_cli.router_api.container_records import ContainerRecord, list_scoped_names
from weave_cli.router_api.report.dns import DnsService

_NAME: Final = r"([a-z0-9_-]+(?:\.[a-z0-9_-]+)*)(?![\w.@-])"
#: A short name is also an ordinary word, as in DB_USER=shop. So it counts only where a host is expected.
_HOST_PATTERNS: Final = (
    re.compile(rf"(?:host|hostname|server|addr|address)s?={_NAME}"),
    re.compile(rf"(?:-host|-hostname|-server|\s-h) {_NAME}"),
    re.compile(rf"://(?:[^\s/]*@)?+{_NAME}"),
    re.compile(rf"[\s=,]{_NAME}:(?:80|\d{{3,5}})(?![\w.@-])"),
)
#: Variables that name a container's clients, the container itself or a program, rather than a host to call.
_OTHER_VARIABLE: Final = re.compile(
    r"(?:\w*(?:allow|trust|virtual)\w*|hostname|no_proxy|(?:\w+_)?web_?server)=", re.IGNORECASE
)
_MAX_WORD_LENGTH: Final = 2000


def list_remote_names(
    container_id: str,
    known: Sequence[ContainerRecord],
    local: Collection[str],
    services: Iterable[DnsService],
) -> dict[str, bool]:
    """Return the names that only containers of other hosts have on this one's networks.

    Each value says whether a container of the client's Compose project has the name.

    local: the IDs of this host's containers, for which Docker answers itself.
    """
    client = next((record for record in known if record.id == container_id), None)
    if client is None:
        return {}
    networks = {endpoint.network_id: endpoint.network_name for endpoint in client.endpoints}
    here: set[str] = set()
    own: set[str] = set()
    foreign: set[str] = set()
    for record in known:
        is_own = bool(client.project) and record.project == client.project
        group = here if record.id in local else own if is_own else foreign
        for endpoint in record.endpoints:
            if endpoint.network_id in networks and not endpoint.is_blocked_for(client.endpoints):
                group.update(list_scoped_names(endpoint.names, networks[endpoint.network_id]))
    # While the project's own service is stopped, weaveDNS does not answer with another project's either.
    for service in services:
        if service["Project"] == client.project:
            foreign.discard(service["Service"].lower())
            for network_id in networks.keys() & service["Networks"]:
                foreign -= list_scoped_names([service["Service"]], networks[network_id])
    return {name: name in own for name in (own | foreign) - here}


def list_needed(
    config: ContainerConfig, remote: Mapping[str, bool], read_defaults: Callable[[], Collection[str]]
) -> set[str]:
    """Return the `remote` names that a container's command or environment uses as hosts.

    read_defaults: returns the environment of its image. A default such as REDIS_HOST=redis is often unused,
    so it counts only if the name belongs to the container's own project.
    """
    words = list_config_words(config)
    used = _find_hosts(words) & remote.keys()
    if all(remote[name] for name in used):
        return used
    defaults = read_defaults()
    given = _find_hosts(word for word in words if word not in defaults)
    return {name for name in used if remote[name] or name in given}


def _find_hosts(words: Iterable[str]) -> set[str]:
    short = (word[:_MAX_WORD_LENGTH] for word in words)
    text = "".join(f" {word}" for word in short if not _OTHER_VARIABLE.match(word)).lower()
    return {name for pattern in _HOST_PATTERNS for name in pattern.findall(text)}


def find_unresolved(
    needed: Collection[str], resolv_conf: str, resolves: Callable[[str, str], bool]
) -> str | None:
    """Return a `needed` name that the container's own name server does not know.

    resolves: whether a server knows a name, if the container asks it.
    """
    suffixes = ["", *(f".{domain}" for domain in list_values(resolv_conf, "search") if domain != ".")]
    if server := _find_first_server(resolv_conf):
        for name in sorted(needed):
            if not any(resolves(server, name + suffix) for suffix in suffixes):
                return name
    return None


def _find_first_server(resolv_conf: str) -> str | None:
    """Like the C library, skip entries that are not addresses. The container can write this file."""
    for text in list_values(resolv_conf, "nameserver"):
        with suppress(ValueError):
            return str(ipaddress.ip_address(text))
    return None
