"""Finds out where the C library sends the lookups of programs on the host."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.net.addresses import is_loopback

_RESOLVED_STUBS: Final = ("127.0.0.53", "127.0.0.54")


class Obstacle(NamedTuple):
    cause: str
    remedy: str


class NameService(NamedTuple):
    """How lookups of weave names end. With neither field, they reach systemd-resolved if that is running."""

    obstacle: Obstacle | None = None
    local_server: str | None = None
    """The loopback address of another name server that gets them, such as dnsmasq."""


def read_name_service(domain: str, *, has_resolved: bool) -> NameService:
    """Apply `find_name_service` to this host's files."""
    return find_name_service(
        domain,
        has_resolved=has_resolved,
        nsswitch=_read("/etc/nsswitch.conf"),
        resolv_conf=_read("/etc/resolv.conf"),
        mdns_allow=_read("/etc/mdns.allow"),
    )


def find_name_service(
    domain: str, *, has_resolved: bool, nsswitch: str, resolv_conf: str, mdns_allow: str
) -> NameService:
    """Follow `getaddrinfo` for a name in the domain."""
    # "No such name" from the first server is final.
    server = next(iter(re.findall(r"(?m)^nameserver[ \t]+([^\s#;]+)", resolv_conf)), "")
    line = re.search(r"(?m)^\s*hosts:([^#\n]*)", nsswitch)
    for module, action in re.findall(r"(\w+)\s*(\[[^\]]*\])?", line[1] if line else "dns"):
        if has_resolved and (module == "resolve" or (module == "dns" and server in _RESOLVED_STUBS)):
            return NameService()
        if module == "dns" and is_loopback(server) and server not in _RESOLVED_STUBS:
            return NameService(local_server=server)
        if module.startswith("mdns") and "notfound=return" in action.lower():
            allowed = [] if module.endswith("_minimal") else re.findall(r"(?m)^[^#\s]+", mdns_allow)
            if _is_claimed_by_mdns(domain.lower(), allowed):
                obstacle = Obstacle(
                    f"{module} in /etc/nsswitch.conf ends the lookup of names in {domain}",
                    f"Remove {action} after {module} in /etc/nsswitch.conf.",
                )
                return NameService(obstacle)
    if not has_resolved:
        return NameService()
    obstacle = Obstacle(
        "programs on this host do not use systemd-resolved",
        "Link /etc/resolv.conf to /run/systemd/resolve/stub-resolv.conf, or install nss-resolve.",
    )
    return NameService(obstacle)


def _is_claimed_by_mdns(domain: str, allowed: list[str]) -> bool:
    """Without /etc/mdns.allow, nss-mdns 0.14 and later take only names like `printer.local`."""
    if not allowed:
        return domain == "local"
    return any(suffix == "*" or f".{domain}".endswith(suffix.rstrip(".")) for suffix in allowed)


def _read(path: str) -> str:
    with suppress(OSError):
        return on_host(real_host_path(path)).read_text("utf-8-sig", errors="replace")
    return ""
