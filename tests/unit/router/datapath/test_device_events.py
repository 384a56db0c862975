"""Which events about devices are passed on at once, and which wait for others."""

import asyncio
import socket
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from tests.fakes.virtual_time import VirtualTimeLoop
from weave_cli.daemon.tasks import cancel
from weave_cli.host.netlink.netlink_socket import DELLINK, LINK, NEWLINK, encode_attributes, encode_request
from weave_cli.router.datapath import device_events
from weave_cli.router.datapath.device_events import ChangeCollector, follow_devices

# From linux/if_link.h and if.h.
_NAME, _MTU, _MASTER, _OPERSTATE, _LINKINFO, _INFO_KIND = 3, 4, 10, 16, 18, 1
_UP = 6


def event(index=7, *, master=0, has_carrier=False, mtu=1500, kind=NEWLINK, name=b"veth1", driver=b"veth"):
    attributes = {_MTU: mtu, _MASTER: master, _OPERSTATE: bytes([_UP * has_carrier])}
    attributes |= {_NAME: name + b"\0", _LINKINFO: encode_attributes({_INFO_KIND: driver + b"\0"})}
    return encode_request(kind, LINK.pack(0, 0, index, 0, 0) + encode_attributes(attributes), 0)


RUNNING = event(master=2, has_carrier=True)
UPLINK = event(master=2, name=b"weave-vxlan", driver=b"vxlan")
BRIDGE = event(name=b"weave", driver=b"bridge")


@pytest.mark.parametrize(
    ("before", "after", "is_urgent"),
    [
        (event(8), event(), False),
        (event(8), event(master=2), True),
        (event(), event(master=2), True),
        (event(master=2), RUNNING, True),
        (event(master=2), event(master=3), True),
        (RUNNING, RUNNING, True),
        (UPLINK, UPLINK, True),
        (BRIDGE, BRIDGE, False),
        (BRIDGE, event(name=b"weave", driver=b"bridge", mtu=1400), True),
        (RUNNING, event(master=2), False),
        (RUNNING, event(kind=DELLINK), False),
        (RUNNING + event(kind=DELLINK), event(master=2), True),
        (RUNNING, b"", True),
    ],
)
def test_only_events_that_affect_no_frames_wait(before, after, is_urgent):
    collector = ChangeCollector()
    collector.add(before)
    assert collector.add(after) == is_urgent
    assert collector.take().is_complete == bool(after)


def test_other_events_arrive_together_and_none_is_dropped(monkeypatch):
    kernel, events = socket.socketpair(type=socket.SOCK_DGRAM)
    events.setblocking(False)
    monkeypatch.setattr(device_events, "open_device_events", lambda: nullcontext(events))
    listener = Mock()

    async def count_batches(*datagrams):
        for datagram in datagrams:
            kernel.send(datagram)
            await asyncio.sleep(0.02)
        return listener.call_count

    async def run():
        task = asyncio.create_task(follow_devices([listener]))
        assert await count_batches(RUNNING) == 2
        assert await count_batches(event(master=2), event(master=2, mtu=1400), event(8, kind=DELLINK)) == 2
        await asyncio.sleep(60)
        await cancel(task)

    with kernel, events, asyncio.Runner(loop_factory=lambda: VirtualTimeLoop(monkeypatch)) as runner:
        runner.run(run())
    first, _, last = (call.args[0] for call in listener.call_args_list)
    assert not first.is_complete and last.is_complete and last.indices == {7, 8}
    assert [link.mtu for link in last.list_last_states()] == [1400]
