"""What the router needs in the host's /run and cannot make itself, as it sees only its own directory there.

That is the link /run/weave/router.sock, which users' scripts know, and the lock of iptables. A launch makes
both. After a boot systemd-tmpfiles does, and plugin and proxy do whenever the link is missing.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY, RUN_DIRECTORY, control_socket
from weave_cli.base.host_files import on_host
from weave_cli.base.names import IPTABLES_LOCK
from weave_cli.host.system.firewall_lock import share_lock
from weave_cli.host.system.unix_sockets import has_listener

_TMPFILES: Final = "/etc/tmpfiles.d/weave.conf"
_INTERVAL_S: Final = 2.0
#: Exists between stop and launch of an upgrade; see operations/name_transfer.py.
SAVED_NAMES: Final = f"{RUN_DIRECTORY}/names.json"


def prepare_run_directory(http_address: str) -> None:
    """Call it before the router starts. Commands and daemons work without all this, so nothing is raised."""
    with suppress(OSError):
        share_lock(on_host("/"))
    with suppress(OSError):
        on_host(RUN_DIRECTORY).chmod(0o755)  # whatever the umask: `weave env` is for all users
        link = on_host(control_socket(http_address))
        link.unlink(missing_ok=True)
        link.symlink_to(_target(http_address))
    with suppress(OSError):  # no systemd, or a read-only /etc
        on_host(_TMPFILES).write_text(
            "# Written by 'weave launch', removed by 'weave reset'.\n"
            f"L {control_socket(http_address)} - - - - {_target(http_address)}\n"
            f"f {IPTABLES_LOCK} 0600\n"
        )


async def keep_router_linked(http_address: str, root: Path) -> None:
    """Work for ever. root: the host's root directory."""
    import asyncio  # slow to import, and commands use this module too

    link = root / control_socket(http_address).lstrip("/")
    while True:
        with suppress(OSError):  # it exists, or there is no router
            link.symlink_to(_target(http_address))
        await asyncio.sleep(_INTERVAL_S)


def list_files() -> list[str]:
    """What `remove_files` removes, apart from locks and stale sockets."""
    return [path for path in (_TMPFILES, SAVED_NAMES) if on_host(path).exists()]


def remove_files() -> None:
    """Call it after the router has stopped. The directories stay, as containers may have them mounted."""
    for file in (*on_host(RUN_DIRECTORY).glob("*.sock"), *on_host(ROUTER_DIRECTORY).glob("*")):
        with suppress(OSError):
            if not has_listener(file):
                file.unlink()
    for path in list_files():
        with suppress(OSError):
            on_host(path).unlink()


def _target(http_address: str) -> str:
    """Relative, for containers that have the directory mounted elsewhere."""
    return control_socket(http_address, os.path.relpath(ROUTER_DIRECTORY, RUN_DIRECTORY))
