"""The router's control socket, which only root can open, and the policy for changes over TCP. No I/O.

The router listens in two places: in a directory under the host's /run, for commands and the proxy, and in its
state directory, which the plugin's containers mount.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from weave_cli.base.constants import HTTP_ADDRESS

#: On the host. It is a tmpfs, so sockets do not survive a reboot.
RUN_DIRECTORY: Final = "/run/weave"
#: The only part of RUN_DIRECTORY that the router sees. The proxy's socket, which is equivalent to root access
#: on the host, is outside it.
ROUTER_DIRECTORY: Final = f"{RUN_DIRECTORY}/router"


class TcpChanges(StrEnum):
    """Who may change the router over TCP. Any client that can reach its address may read."""

    NOBODY = "nobody"
    ROOT = "root"
    """Root processes on this host, including those in containers on the host network."""
    ANYONE = "anyone"


def control_socket(http_address: str, directory: str = RUN_DIRECTORY) -> str:
    """Return the path, in `directory`, of the control socket for the API at `http_address`.

    The default is the documented path, which is a symlink into ROUTER_DIRECTORY.
    """
    name = "router" if http_address == HTTP_ADDRESS else f"router-{http_address}"
    return f"{directory}/{name}.sock"
