"""Points commands at Docker itself if DOCKER_HOST is the proxy, which they may be about to stop.

The settings recognize the proxy's default addresses. Any other address needs proof, because the user may have
switched to another engine since `weave env`.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.names import PROXY_CONTAINER
from weave_cli.base.settings import Settings, read_original_settings, restore_docker_host
from weave_cli.deploy import flags
from weave_cli.deploy.host_config import read_config
from weave_cli.deploy.proxy_beacon import list_listeners, points_to_proxy
from weave_cli.engine import lookup
from weave_cli.net.proxy_listeners import advertise


def bypass_proxy(settings: Settings) -> None:
    """Make the rest of this process use the engine behind the proxy, if DOCKER_HOST is the proxy."""
    if settings.original_docker_host is None and not points_to_proxy(settings):
        return
    with suppress(WeaveError, OSError):  # the command itself reports an engine that fails
        if _is_proxy_of(settings, read_original_settings()):
            restore_docker_host()


def _is_proxy_of(settings: Settings, original: Settings) -> bool:
    try:
        proxy = lookup.find_our_container(settings, PROXY_CONTAINER)
    except DockerError:  # the proxy may be stopped
        is_local = settings.original_docker_host is not None and original.endpoint.is_socket
        config = read_config() if is_local else None
        stored = config.get("proxy", flags.LISTEN) if config else None
        return _is_among(settings.client_host, stored or (), original.proxy_name)
    if proxy is None or not _is_among(settings.client_host, list_listeners(proxy), settings.proxy_name):
        return False
    return lookup.find_our_container(original, proxy.id) is not None


def _is_among(address: str, listeners: Iterable[str], host: str) -> bool:
    return any(advertise(listener, host) == address for listener in listeners)
