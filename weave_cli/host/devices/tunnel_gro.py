"""Lets the kernel merge the TCP segments that WireGuard decrypts (generic receive offload, GRO).

WireGuard often delivers one packet at a time, and the kernel ends merging after each delivery. With a flush
timeout, it waits for the next segment instead. The end of a message has the flag PSH, and does not wait.

Any other segment waits for the timeout, or for the next clock tick while its peer keeps sending. In return,
64 kB cross the firewall, VXLAN and TCP as about five packets instead of 49.

The router's container needs a mount from /sys for this setting, and would not start if Docker refused that.
So an encrypted launch first tries the mount in another container. It does so even on an older kernel, because
the host may boot a newer one later.
"""

from __future__ import annotations

import logging
import os
import re
from pathlib import Path
from typing import Final

from weave_cli.base.constants import TUNNEL_DEVICE, VIRTUAL_DEVICES, VIRTUAL_DEVICES_MOUNT

log = logging.getLogger(__name__)

_FLUSH_TIMEOUT_NS: Final = 20_000
#: Linux 6.1 merges well by itself, and a timeout can make it switch threads far more often. Under
#: emulation, 6.1 lost up to 20 % and 5.10 gained 35 %; no other kernel before 6.12 was measured.
_OLDEST_KERNEL: Final = (6, 12)


def ensure_flush_timeout() -> None:
    """Set the tunnel's timeout on recent kernels, where permitted, unless the operator has set one."""
    if _read_kernel_version() < _OLDEST_KERNEL:
        return
    mount = Path(VIRTUAL_DEVICES_MOUNT)
    devices = mount if mount.is_dir() else Path(VIRTUAL_DEVICES)
    path = devices / TUNNEL_DEVICE / "gro_flush_timeout"
    try:
        if path.read_text().strip() == "0":
            path.write_text(str(_FLUSH_TIMEOUT_NS))
    except OSError as error:  # it only saves CPU time
        log.debug("cannot set %s: %s", path, error)


def _read_kernel_version() -> tuple[int, ...]:
    return tuple(int(number) for number in re.findall(r"\d+", os.uname().release)[:2])
