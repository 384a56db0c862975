"""Hosts that are themselves unprivileged containers, as with Proxmox, LXD and Incus."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from weave_cli.base.constants import TUN_CONTROL

PASS_TUN_ADVICE: Final = (
    "This host is a container and cannot load kernel modules. Pass the device in from its own host, and"
    f" restart it. Proxmox: 'pct set ID --dev0 {TUN_CONTROL}'."
    f" Incus: 'incus config device add NAME tun unix-char path={TUN_CONTROL}'."
)

#: The initial namespace maps all user IDs to themselves; see user_namespaces(7).
_IDENTITY_MAP: Final = ["0", "0", "4294967295"]


def is_in_user_namespace() -> bool:
    try:
        return Path("/proc/self/uid_map").read_text().split() != _IDENTITY_MAP
    except OSError:  # a kernel without user namespaces
        return False
