"""Points commands at Docker itself if their endpoint is the proxy, which they may be about to stop.

The settings recognize the addresses that cannot belong to another engine. Any other address needs proof,
because the user may have switched to another host's proxy since `weave env`.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from weave_cli.base.constants import PROXY_CONTAINER, PROXY_PORT
from weave_cli.base.docker_endpoint import may_lead_to
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.settings import Settings, read_original_settings, read_settings, restore_docker_host
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import read_config
from weave_cli.deploy.proxy_beacon import list_listeners, points_to_proxy
from weave_cli.engine import lookup
from weave_cli.engine.container_values import read_our_container
from weave_cli.net.proxy_listeners import ANY_ADDRESS, advertise


def bypass_proxy(settings: Settings) -> Settings:
    """Make the rest of this process use the engine behind the proxy, if the endpoint is the proxy."""
    if settings.original_docker_host is not None or points_to_proxy(settings.docker_url):
        with suppress(WeaveError, OSError):  # the command itself reports an engine that fails
            if _is_proxy_of(settings, read_original_settings()):
                restore_docker_host()
                return read_settings()
    return settings


def _is_proxy_of(settings: Settings, original: Settings) -> bool:
    url = settings.docker_url
    try:
        details = lookup.inspect_container(settings, PROXY_CONTAINER)
    except DockerError:  # the proxy may be stopped
        is_local = settings.original_docker_host is not None and original.endpoint.is_socket
        return is_local and url in [advertise(listener, original.proxy_name) for listener in _list_stored()]
    proxy = read_our_container(details)
    if not (details and proxy and any(may_lead_to(url, listener) for listener in list_listeners(proxy))):
        return False
    # A copy of the host has the same container ID, but not the same process and start time.
    counterpart = lookup.inspect_container(original, proxy.id)
    return counterpart is not None and counterpart["State"] == details["State"]


def _list_stored() -> Sequence[str]:
    """Return the local proxy's addresses, and the default port, which it may have had at `weave env`."""
    default = f"tcp://{ANY_ADDRESS}:{PROXY_PORT}"
    with suppress(WeaveError, OSError):
        if config := read_config():
            return [default, *(config.get("proxy", flags.LISTEN) or ())]
    return [default]
