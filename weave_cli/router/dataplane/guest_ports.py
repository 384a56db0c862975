"""Makes room for guests that send larger packets than the bridge's MTU, at the moment they are plugged in.

`ensure_network` does the same whenever it looks at everything.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from weave_cli.contracts.isolated_networks import find_network
from weave_cli.host.bridge_ports import largest_packet, open_device_events, read_changed
from weave_cli.host.interfaces import read_mtu, set_mtu
from weave_cli.host.netlink import Link
from weave_cli.names import BRIDGE

log = logging.getLogger(__name__)

_LONGEST_EVENT: Final = 1 << 16


async def follow_guests(mtu: Callable[[], int]) -> None:
    """Look at each device that the kernel tells of, for ever. mtu: returns that of the bridge."""
    with open_device_events() as events:
        while True:
            for device in await _receive(events):
                with suppress(OSError):  # removed just now
                    _handle(device, mtu())


async def _receive(events: socket.socket) -> list[Link]:
    try:
        return read_changed(await asyncio.get_running_loop().sock_recv(events, _LONGEST_EVENT))
    except OSError as error:
        if error.errno != errno.ENOBUFS:  # events were lost: the next look at everything makes up for it
            raise
        return []


def _handle(device: Link, mtu: int) -> None:
    if device.name == BRIDGE and device.mtu != mtu:
        # Engines from 26 on set the MTU of the bridge that they are given; new containers would get it.
        set_mtu(BRIDGE, mtu)
    elif device.is_guest and (network := find_network(socket.if_indextoname(device.master or 0))):
        for port in (network.vxlan, network.tap):
            if read_mtu(port) < largest_packet(device):
                set_mtu(port, largest_packet(device))
