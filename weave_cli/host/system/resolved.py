"""Makes systemd-resolved send the queries for one domain to a server on one of our links.

resolved forgets a link's settings with the link, so no file is written. See org.freedesktop.resolve1(5).
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.errors import HostError
from weave_cli.host.system.system_bus import BusError, BusObject, open_object

_SERVICE: Final = "org.freedesktop.resolve1"
_MANAGER: Final = f"{_SERVICE}.Manager"
_PROPERTIES: Final = "org.freedesktop.DBus.Properties"


class LinkDns(NamedTuple):
    """The IPv4 name server for a domain, and the link that leads to it."""

    link_index: int
    server: str
    domain: str


class Resolved:
    """A running systemd-resolved."""

    def __init__(self, manager: BusObject) -> None:
        self._manager = manager

    def is_registered(self, link: LinkDns) -> bool:
        _, servers = self._manager.call(_PROPERTIES, "Get", _MANAGER, "DNS")
        _, domains = self._manager.call(_PROPERTIES, "Get", _MANAGER, "Domains")
        server = (link.link_index, socket.AF_INET, socket.inet_aton(link.server))
        return server in servers and (link.link_index, link.domain, True) in domains

    def register(self, link: LinkDns) -> None:
        # The server comes last, so that it never gets queries for other domains.
        for method, signature, value in (
            ("SetLinkDomains", "a(sb)", [(link.domain, True)]),  # for routing only, not a search domain
            ("SetLinkLLMNR", "s", "no"),
            ("SetLinkMulticastDNS", "s", "no"),
            ("SetLinkDNSSEC", "s", "no"),
            ("SetLinkDNSOverTLS", "s", "no"),
            ("SetLinkDNS", "a(iay)", [(socket.AF_INET, socket.inet_aton(link.server))]),
        ):
            self._manager.call(_MANAGER, method, link.link_index, value, signature=f"i{signature}")

    def revert(self, link_index: int) -> None:
        self._manager.call(_MANAGER, "RevertLink", link_index, signature="i")


def has_run(root: Path) -> bool:
    """Whether resolved has run since boot, on the host whose files are below `root`."""
    return (root / "run/systemd/resolve").is_dir()


@contextmanager
def open_resolved(root: Path) -> Iterator[Resolved | None]:
    """Yield resolved, or None if it is not running. Failed calls raise HostError."""
    if not has_run(root):
        yield None
        return
    try:
        with open_object(_SERVICE, "/org/freedesktop/resolve1", root=root) as manager:
            yield Resolved(manager) if manager else None
    except BusError as error:
        raise HostError(f"cannot configure systemd-resolved: {error}") from error
