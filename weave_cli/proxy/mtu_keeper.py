"""Lowers the MTU of containers that is larger than that of their bridge, in the moment they are plugged in.

So large packets need no second attempt. It concerns Docker's own containers with `dockerd --bridge=weave`,
and all that run when the bridge's MTU goes down. The proxy does it because it may enter the containers'
network namespaces; router and plugin may not.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.daemon.tasks import in_thread
from weave_cli.host.changes import receive_event, receive_waiting
from weave_cli.host.devices.bridge_ports import open_device_events, read_changed
from weave_cli.host.devices.guest_mtu import find_larger_mtus, lower_mtu

log = logging.getLogger(__name__)

#: At least between two looks, however often devices change.
_SHORTEST_INTERVAL_S: Final = 0.01


async def keep_mtus() -> None:
    """Look at all containers now, and whenever one is plugged in or a bridge has changed."""
    problems: set[str] = set()
    with open_device_events() as events:
        while True:
            await in_thread(lambda: _lower_all(problems), "MTU of containers")
            await asyncio.sleep(_SHORTEST_INTERVAL_S)
            is_due = False
            while not is_due:
                received = [await receive_event(events), *receive_waiting(events)]
                is_due = b"" in received or any(map(_concerns_us, received))


def _concerns_us(event: bytes) -> bool:
    return any(
        device.kind == "bridge" or (device.is_guest and device.namespace is not None)
        for device in read_changed(event)
    )


def _lower_all(problems: set[str]) -> None:
    """problems: those that were logged before."""
    for found in find_larger_mtus():
        try:
            lower_mtu(found)
            log.info(
                "the container behind %s: MTU of %s was %d, is now %d",
                found.port,
                found.interface,
                found.mtu,
                found.bridge_mtu,
            )
        except ProcessLookupError:  # it has ended
            continue
        except (WeaveError, OSError) as error:
            text = f"cannot set the MTU of the container behind {found.port}: {error}"
            if text not in problems:
                log.warning("%s", text)
                problems.add(text)
