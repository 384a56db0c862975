"""Where the router takes changes: a unix socket that only root can open, and who else may change it by TCP.

Pure. The router listens in a directory of the host's /run, for commands and the proxy, and beside its state,
which the plugin's containers have mounted.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from weave_cli.base.names import HTTP_ADDRESS

#: Of the host; a tmpfs, so a socket does not outlive a reboot.
RUN_DIRECTORY: Final = "/run/weave"
#: All that the router sees of it. Beside it is the proxy's socket, which is as good as root on the host.
ROUTER_DIRECTORY: Final = f"{RUN_DIRECTORY}/router"


class TcpChanges(StrEnum):
    """Who may change the router over TCP; everybody who reaches its address may read."""

    NOBODY = "nobody"
    ROOT = "root"
    """Processes of root on this host. In a container with the host's network, root is root here, too."""
    ANYONE = "anyone"


def control_socket(http_address: str, directory: str = RUN_DIRECTORY) -> str:
    """The path in `directory` of the socket that belongs to the API at `ip:port`.

    By default the one that users know, a link into ROUTER_DIRECTORY.
    """
    name = "router" if http_address == HTTP_ADDRESS else f"router-{http_address}"
    return f"{directory}/{name}.sock"
