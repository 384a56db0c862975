"""Finds out where the proxy on this host listens, from its unix socket.

The answer is evaluated by the user's shell, so the socket must be root's, and only valid addresses count.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable
from typing import Final

from weave_cli.base.errors import DockerError, UsageError
from weave_cli.base.escaping import is_plain_word
from weave_cli.base.host_files import on_host
from weave_cli.base.names import DOCKER_DIRECTORY, PROXY_BEACON, PROXY_CONTAINER
from weave_cli.base.settings import Settings
from weave_cli.host.system.unix_sockets import is_served_by_root
from weave_cli.net.proxy_listeners import advertise, parse_place

_TIMEOUT_S: Final = 2.0
_SIZE_LIMIT: Final = 65536
_LISTEN_OPTION: Final = "-H="


def find_proxy() -> tuple[str, ...] | None:
    """Addresses of the proxy, TCP first; None if it does not run."""
    # Commands from other hosts may run in the plugin's container, which has the host's /run elsewhere.
    places = (str(on_host(PROXY_BEACON)), f"{DOCKER_DIRECTORY}{PROXY_BEACON.removeprefix('/run')}")
    return next((found for found in map(_ask_proxy, places) if found is not None), None)


def _ask_proxy(place: str) -> tuple[str, ...] | None:
    with socket.socket(socket.AF_UNIX) as opened:
        opened.settimeout(_TIMEOUT_S)
        try:
            opened.connect(place)
            if not is_served_by_root(opened):
                return None
            text = b""
            while len(text) < _SIZE_LIMIT and (more := opened.recv(_SIZE_LIMIT)):
                text += more
        except OSError:
            return None
    return _read_addresses(text.decode("utf-8", "replace").split("\n")[:-1])


def points_to_proxy(settings: Settings) -> bool:
    """Whether the user's DOCKER_HOST is an address of the running proxy."""
    addresses = find_proxy() or ()
    return settings.client_host in [advertise(address, settings.proxy_name) for address in addresses]


def find_older_proxy(settings: Settings) -> tuple[str, ...] | None:
    """The same for a proxy of an earlier release without this socket, from its container's command."""
    from weave_cli.engine import fast_lookup

    try:
        found = fast_lookup.find_our_container(settings, PROXY_CONTAINER)
    except DockerError:
        return None
    if found is None or not (found.is_ours and found.is_running):
        return None
    options = (word.removeprefix(_LISTEN_OPTION) for word in found.command if word.startswith(_LISTEN_OPTION))
    return _read_addresses(sorted(options, key=lambda option: option.startswith("unix:")))


def _read_addresses(texts: Iterable[str]) -> tuple[str, ...] | None:
    found = []
    for text in texts:
        try:
            address = str(parse_place(text))
        except UsageError:
            continue
        if is_plain_word(address.replace("[", "").replace("]", "")):
            found.append(address)
    return tuple(found) or None
