"""The TAP device `weave-tap`: a bridge port whose frames the forwarder reads and writes.

It exists only while a process has it open. The bridge must not learn from it, because frames from all peers
arrive there; fdb.py maintains its forwarding entries instead. The bridge floods frames for unknown addresses
to it, so entries that another program has flushed need not be restored.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from pathlib import Path
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.constants import BRIDGE, TAP_DEVICE, TUN_CONTROL
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.bridge import get_bridge
from weave_cli.host.devices.bridge_ports import isolate_port
from weave_cli.host.netlink.links import NEEDS_ROOT, Link, find_link, set_link
from weave_cli.host.system.modules import make_modules_hint
from weave_cli.host.system.user_namespace import PASS_TUN_ADVICE, is_in_user_namespace

# From linux/if_tun.h.
_TUNSETIFF: Final = 0x400454CA
_IFF_TAP: Final = 0x0002
_IFF_NO_PI: Final = 0x1000
_IFF_VNET_HDR: Final = 0x4000
_REQUEST: Final = struct.Struct("16sH22x")

#: How long a child of a killed router may keep the device open.
_BUSY_TIMEOUT_S: Final = 3.0
_POLL_S: Final = 0.05


def open_tap(*, name: str = TAP_DEVICE, control: str = TUN_CONTROL) -> int:
    """Create the device, and return a non-blocking descriptor that reads and writes one frame at a time.

    Each frame starts with a virtio header, so that several TCP segments can be written as one frame. Frames
    that are read have complete checksums, unless the reader enables offloads. Raises HostError.
    """
    try:
        descriptor = os.open(control, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        raise HostError(
            f"cannot open {control}: {error.strerror}",
            hint=_open_hint(control, error),
            code=Code.KERNEL_FEATURE,
        ) from error
    try:
        _attach(descriptor, _REQUEST.pack(name.encode(), _IFF_TAP | _IFF_NO_PI | _IFF_VNET_HDR))
    except OSError as error:
        os.close(descriptor)
        raise HostError(
            f"cannot create the TAP device {name}: {error.strerror}",
            hint=_attach_hint(name, error),
            code=Code.KERNEL_FEATURE,
        ) from error
    return descriptor


def ensure_tap_port(
    mtu: int, *, name: str = TAP_DEVICE, bridge: str = BRIDGE, leads_to_peers: bool = True
) -> Link | None:
    """Set the MTU and port options, and bring the device up. Returns None if no process has it open.

    Without `leads_to_peers`, it is an ordinary port, like a container's.
    """
    device = find_link(name)
    if device is None:
        return None
    try:
        set_link(device, f"set up the TAP device {name}", mtu=mtu, master=get_bridge(bridge).index)
        if leads_to_peers:
            isolate_port(device, learns=False)
        set_link(device, f"set up the TAP device {name}", up=True)
    except HostError:
        # The forwarder closes a network's device shortly after the network is removed.
        if find_link(name) is not None:
            raise
    return find_link(name)


def _attach(descriptor: int, request: bytes) -> None:
    """Attach to the device, and wait if a dying process still has it open."""
    for _ in poll(_BUSY_TIMEOUT_S, _POLL_S):
        try:
            fcntl.ioctl(descriptor, _TUNSETIFF, request)
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
        else:
            return
    raise OSError(errno.EBUSY, os.strerror(errno.EBUSY))


def _open_hint(control: str, error: OSError) -> str | None:
    if error.errno in (errno.ENOENT, errno.ENXIO, errno.ENODEV):
        if is_in_user_namespace():
            return PASS_TUN_ADVICE
        return make_modules_hint(["tun"])
    if error.errno in (errno.EPERM, errno.EACCES):
        return f"The router's container needs the device {control}, which `weave launch` provides."
    return None


def _attach_hint(name: str, error: OSError) -> str | None:
    if error.errno == errno.EBUSY:
        return "Another program has it open. Is a second router running?"
    if error.errno == errno.EINVAL:
        return (
            "Another device has that name. Deleting it cuts off what uses it."
            f" If nothing does, run 'ip link del {name}'."
        )
    if error.errno == errno.EPERM:
        return NEEDS_ROOT
    return None


def is_tun_present(control: str = TUN_CONTROL) -> bool:
    """Whether this machine supports TAP devices."""
    return Path(control).exists()
