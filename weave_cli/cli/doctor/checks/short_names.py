"""Finds a short name, such as `db`, that a container is to connect to, but only weaveDNS could resolve."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from typing import Final

from weave_cli.cli.doctor.checks.docker_dns import list_values
from weave_cli.engine.facts import Facts
from weave_cli.router_api.container_records import ContainerRecord

_NAME: Final = r"([a-z0-9_-]+(?:\.[a-z0-9_-]+)*)(?![\w.@-])"
#: A short name is also an ordinary word, as in DB_USER=shop. So it counts only where a host is expected.
_HOST_PATTERNS: Final = (
    re.compile(rf"(?:host|hostname|server|addr|address)s?={_NAME}"),
    re.compile(rf"(?:-host|-hostname|-server|\s-h) {_NAME}"),
    re.compile(rf"://(?:[^\s/]*@)?+{_NAME}"),
    re.compile(rf"[\s=,]{_NAME}:(?:80|\d{{3,5}})(?![\w.@-])"),
)
_MAX_WORD_LENGTH: Final = 2000


def list_remote_names(
    container_id: str, known: Sequence[ContainerRecord], local: Collection[str]
) -> set[str]:
    """Return the names that only containers of other hosts have on this one's networks.

    local: the IDs of this host's containers, for which Docker answers itself.
    """
    own = [endpoint for record in known if record.id == container_id for endpoint in record.endpoints]
    networks = {endpoint.network_id: endpoint.network_name for endpoint in own}
    here: set[str] = set()
    elsewhere: set[str] = set()
    for record in known:
        for endpoint in record.endpoints:
            if endpoint.network_id in networks and not endpoint.is_blocked_for(own):
                names = (*endpoint.names, *(f"{n}.{networks[endpoint.network_id]}" for n in endpoint.names))
                (here if record.id in local else elsewhere).update(name.lower() for name in names)
    return elsewhere - here


def find_unresolved(
    details: Facts, remote: Collection[str], resolv_conf: str, resolves: Callable[[str, str], bool]
) -> str | None:
    """Return a `remote` name that the container uses as a host, and cannot resolve in any other way.

    resolves: whether a server knows a name, if the container asks it.
    """
    config = details["Config"]
    words = (word for key in ("Entrypoint", "Cmd", "Env") for word in config.get(key) or ())
    text = "".join(f" {word[:_MAX_WORD_LENGTH]}" for word in words).lower()
    used: set[str] = {name for pattern in _HOST_PATTERNS for name in pattern.findall(text) if name in remote}
    extra_hosts = (re.split("[:=]", entry)[0] for entry in details["HostConfig"].get("ExtraHosts") or ())
    in_hosts_file = {name.lower() for name in (*extra_hosts, config.get("Hostname") or "")}
    suffixes = ["", *(f".{domain}" for domain in list_values(resolv_conf, "search") if domain != ".")]
    for server in list_values(resolv_conf, "nameserver")[:1]:
        for name in sorted(used - in_hosts_file):
            if not any(resolves(server, name + suffix) for suffix in suffixes):
                return name
    return None
