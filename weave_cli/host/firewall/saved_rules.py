"""Detects a host whose own `iptables-save` misreads our rules, because the image has a newer iptables.

From 1.8.8 on, iptables-nft stores ports and marks as native nftables expressions. Earlier versions silently
omit those, so that a saved rule for one port applies to all.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.host_files import follow_links
from weave_cli.base.settings import host_root
from weave_cli.host.firewall.iptables import LEGACY, find_backend
from weave_cli.host.system.binaries import SYSTEM_PATH

CONSEQUENCE: Final = (
    "rules that are saved with it and restored at boot can block this host's traffic, such as DNS"
)
REMEDY: Final = (
    "Install weave on this host, run 'weave relaunch' there, and reboot."
    " Until then, save without weave's rules: iptables-save | grep -av WEAVE"
)

_FIRST_NATIVE: Final = (1, 8, 8)
_PROGRAM: Final = "xtables-nft-multi"
_VERSION: Final = re.compile(rb"\0(1\.\d+\.\d+)[\0 ]")


def find_save_problem() -> str | None:
    """Return a description of the problem, if this host has it. Raises HostError."""
    root = host_root()
    if root is None:  # a command on the host builds the image from the host's own iptables
        return None
    of_host = _read_version(root)
    if of_host is None or _is_native(of_host):
        return None
    of_image = _read_version("/")
    if of_image is None or not _is_native(of_image) or find_backend() == LEGACY:
        return None
    return (
        f"this host's iptables-save {of_host} omits the ports of weave's rules,"
        f" which the image creates with iptables {of_image}"
    )


def _is_native(version: str) -> bool:
    return tuple(map(int, version.split("."))) >= _FIRST_NATIVE


def _read_version(root: str) -> str | None:
    """Read it from the program's file, because a container cannot run the host's programs."""
    for directory in SYSTEM_PATH.split(os.pathsep):
        path = Path(root + follow_links(f"{directory}/{_PROGRAM}", root))
        with suppress(OSError):
            if match := _VERSION.search(path.read_bytes()):
                return match[1].decode()
    return None
