"""Reads the addresses of this host's proxy from its beacon, a unix socket that sends them to each client.

The user's shell evaluates the result, so the socket must belong to root, and invalid addresses are dropped.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.constants import DOCKER_DIRECTORY, PROXY_BEACON, PROXY_CONTAINER
from weave_cli.base.docker_endpoint import may_lead_to
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.base.host_files import on_host
from weave_cli.base.settings import Settings
from weave_cli.base.unix_connection import connect_unix, is_served_by_root
from weave_cli.deploy.systemd.services import has_just_started
from weave_cli.engine import lookup
from weave_cli.engine.container_values import OurContainer
from weave_cli.net.proxy_listeners import parse_listen_address

_TIMEOUT_S: Final = 2.0
_MAX_BYTES: Final = 65536
_START_TIMEOUT_S: Final = 15.0
_POLL_S: Final = 0.1


def find_proxy() -> tuple[str, ...] | None:
    """Return the proxy's addresses, TCP first; None if it is not running."""
    # Commands from other hosts may run in the plugin's container, which has the host's /run elsewhere.
    paths = (str(on_host(PROXY_BEACON)), f"{DOCKER_DIRECTORY}{PROXY_BEACON.removeprefix('/run')}")
    return next(filter(None, map(_query_beacon, paths)), None)


def wait_for_proxy(settings: Settings) -> tuple[str, ...] | None:
    """Like `find_proxy`, but waits for a proxy that has just started, as after Docker's start."""
    for _ in poll(_START_TIMEOUT_S, _POLL_S):
        if (addresses := find_proxy()) or not _is_starting(settings):
            break
    return addresses


def _is_starting(settings: Settings) -> bool:
    with suppress(DockerError):
        proxy = lookup.find_our_container(settings, PROXY_CONTAINER)
        return proxy is not None and has_just_started(proxy)
    return False


def _query_beacon(path: str) -> tuple[str, ...] | None:
    try:
        with connect_unix(path, _TIMEOUT_S) as connection:
            if not is_served_by_root(connection):
                return None
            text = b""
            while len(text) < _MAX_BYTES and (chunk := connection.recv(_MAX_BYTES)):
                text += chunk
    except OSError:
        return None
    return _parse_addresses(text.decode("utf-8", "replace").split("\n")[:-1])


def points_to_proxy(url: str) -> bool:
    """Return whether a URL, if it leads to this host, is an address of the running proxy."""
    return any(may_lead_to(url, address) for address in find_proxy() or ())


def list_listeners(proxy: OurContainer) -> list[str]:
    return [argument.removeprefix("-H=") for argument in proxy.command if argument.startswith("-H=")]


def _parse_addresses(texts: Iterable[str]) -> tuple[str, ...] | None:
    addresses = []
    for text in texts:
        with suppress(UsageError):
            address = parse_listen_address(text)
            if address.is_plain:
                addresses.append(str(address))
    return tuple(addresses) or None
