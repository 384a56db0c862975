"""The proxy waits for hosts whose containers keep a larger MTU. Lab tests cover the kernel's side."""

from __future__ import annotations

import asyncio
import socket
from functools import partial
from unittest.mock import AsyncMock, Mock

from tests.fakes.until import until
from weave_cli.host.devices.guest_mtu import LargerMtu
from weave_cli.proxy import mtu_keeper


async def test_a_short_wait_for_another_host_ends_without_a_device_event(monkeypatch):
    larger = LargerMtu(process=1, interface="ethwe0", port="vethwl1", mtu=1450, bridge_mtu=1400)
    lower = Mock(return_value=1400)
    is_kept = AsyncMock(side_effect=[True, True, False])
    silent = partial(socket.socket, socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    monkeypatch.setattr(mtu_keeper, "open_device_events", silent)
    monkeypatch.setattr(mtu_keeper, "find_larger_mtus", lambda: [larger])
    monkeypatch.setattr(mtu_keeper, "list_guests", list)
    monkeypatch.setattr(mtu_keeper, "lower_mtu", lower)
    monkeypatch.setattr(mtu_keeper._MtuKeeper, "_do_other_hosts_keep_theirs", is_kept)
    task = asyncio.create_task(mtu_keeper.keep_mtus(Mock(), ""))
    await until(lambda: lower.called or task.done())
    task.cancel()
    lower.assert_called_once_with(larger)
    assert is_kept.await_count == 3
