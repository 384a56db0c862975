"""Finds settings of the C library that keep programs on the host from asking systemd-resolved."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import NamedTuple

from weave_cli.base.host_files import on_host, real_host_path


class Obstacle(NamedTuple):
    cause: str
    remedy: str


def read_obstacle(domain: str) -> Obstacle | None:
    """Apply `find_obstacle` to this host's files."""
    return find_obstacle(
        domain,
        nsswitch=_read("/etc/nsswitch.conf"),
        resolv_conf=_read("/etc/resolv.conf"),
        mdns_allow=_read("/etc/mdns.allow"),
    )


def find_obstacle(domain: str, *, nsswitch: str, resolv_conf: str, mdns_allow: str) -> Obstacle | None:
    """Return why `getaddrinfo` does not reach resolved for names in the domain; None if it does."""
    line = re.search(r"(?m)^\s*hosts:([^#\n]*)", nsswitch)
    for module, action in re.findall(r"(\w+)\s*(\[[^\]]*\])?", line[1] if line else "dns"):
        if module == "resolve" or (module == "dns" and re.search(r"(?m)^nameserver\s+127\.", resolv_conf)):
            return None
        if module.startswith("mdns") and "notfound=return" in action.lower():
            allowed = [] if module.endswith("_minimal") else re.findall(r"(?m)^[^#\s]+", mdns_allow)
            if _is_claimed_by_mdns(domain.lower(), allowed):
                return Obstacle(
                    f"{module} in /etc/nsswitch.conf ends the lookup of names in {domain}",
                    f"Remove {action} after {module} in /etc/nsswitch.conf.",
                )
    return Obstacle(
        "programs on this host do not use systemd-resolved",
        "Link /etc/resolv.conf to /run/systemd/resolve/stub-resolv.conf, or install nss-resolve.",
    )


def _is_claimed_by_mdns(domain: str, allowed: list[str]) -> bool:
    """Without /etc/mdns.allow, nss-mdns 0.14 and later take only names like `printer.local`."""
    if not allowed:
        return domain == "local"
    return any(suffix == "*" or f".{domain}".endswith(suffix.rstrip(".")) for suffix in allowed)


def _read(path: str) -> str:
    with suppress(OSError):
        return on_host(real_host_path(path)).read_text("utf-8-sig", errors="replace")
    return ""
