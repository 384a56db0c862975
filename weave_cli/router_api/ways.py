"""The ways to the router with its API at an address: its sockets for root, where they are, then TCP.

Older routers have no such socket, and take changes over TCP.
"""

from __future__ import annotations

import os

from weave_cli.base.control_socket import ROUTER_DIRECTORY, control_socket
from weave_cli.base.host_files import on_host
from weave_cli.base.names import DOCKER_DIRECTORY, STATE_DIRECTORY


def find_control_socket(address: str) -> str | None:
    """The socket of the router at `ip:port` that this process can open; perhaps left by one that was killed.

    The plugin's containers have the state of a router in a container, and the host's /run, where Docker's
    socket is; all others see the host.
    """
    # Routers of earlier releases have the second one only.
    paths = control_socket(address, ROUTER_DIRECTORY), control_socket(address)
    places = (
        control_socket(address, STATE_DIRECTORY),
        *(str(on_host(path)) for path in paths),
        *(f"{DOCKER_DIRECTORY}{path.removeprefix('/run')}" for path in paths),
    )
    return next((place for place in places if os.access(place, os.R_OK | os.W_OK)), None)
