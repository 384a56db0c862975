"""Derive a peer name from the machine's identity, so that it survives reboots."""

from __future__ import annotations

import hashlib
import random
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from weave_cli.base.constants import make_local_mac
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName, unpack_peer_name

#: Relative to the host's root directory, which containers see at `root`.
MACHINE_ID_PATHS: Final = ("etc/machine-id", "var/lib/dbus/machine-id")
SYSTEM_UUID_PATHS: Final = ("sys/class/dmi/id/product_uuid", "sys/hypervisor/uuid")

_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")

_SALT: Final = b"9oBJ0Jmip-"


def read_boot_id() -> str:
    """Return the boot ID. After a reboot, the kernel reuses interface indices for other devices."""
    return _BOOT_ID.read_text().strip()


def derive_peer_name(content: bytes) -> PeerName:
    """Hash the content into a name that is a locally administered unicast MAC address."""
    return unpack_peer_name(make_local_mac(hashlib.sha256(_SALT + content).digest()))


def choose_peer_name(rng: random.Random, *, root: Path = Path("/")) -> PeerName:
    """Choose a name from machine ID and system UUID, or a random one if the host has neither.

    root: where the host's files are mounted. Raises HostError for empty files: a random name would change
    at the next reboot.
    """
    machine_id = _read_first(root, MACHINE_ID_PATHS)
    system_uuid = _read_first(root, SYSTEM_UUID_PATHS)
    if machine_id is None and system_uuid is None:
        return derive_peer_name(rng.randbytes(32))
    content = (machine_id or b"") + (system_uuid or b"")
    if not content.strip():
        raise HostError(
            f"{root / MACHINE_ID_PATHS[0]} is empty and there is no system UUID: cannot choose a peer name",
            hint="Create one with `systemd-machine-id-setup`, or specify a name with --name.",
        )
    return derive_peer_name(content)


def _read_first(root: Path, names: Sequence[str]) -> bytes | None:
    """Return the content of the first readable file, including its final newline."""
    for name in names:
        try:
            return (root / name).read_bytes()
        except OSError:
            continue
    return None
