"""Lowers a container's MTU to that of its bridge as soon as the container is connected.

This spares large packets a retransmission. It affects Docker's own containers with `dockerd --bridge=weave`,
and all running containers when the bridge's MTU is lowered. The proxy does this because, unlike router and
plugin, it is allowed to enter the containers' network namespaces.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.daemon.tasks import in_thread
from weave_cli.host.changes import receive_event, receive_pending
from weave_cli.host.devices.bridge_ports import open_device_events, read_changed
from weave_cli.host.devices.guest_mtu import find_larger_mtus, lower_mtu

log = logging.getLogger(__name__)

#: Minimum time between two checks, however often devices change.
_MIN_INTERVAL_S: Final = 0.01


async def keep_mtus() -> None:
    """Check all containers now, and again whenever one is connected or a bridge changes."""
    logged_errors: set[str] = set()
    with open_device_events() as events:
        while True:
            await in_thread(lambda: _lower_all(logged_errors), "MTU of containers")
            await asyncio.sleep(_MIN_INTERVAL_S)
            is_due = False
            while not is_due:
                received = [await receive_event(events), *receive_pending(events)]
                is_due = b"" in received or any(map(_is_relevant, received))


def _is_relevant(event: bytes) -> bool:
    return any(
        device.kind == "bridge" or (device.is_guest and device.namespace is not None)
        for device in read_changed(event)
    )


def _lower_all(logged_errors: set[str]) -> None:
    """Lower all MTUs that are too large. Each distinct error is logged once."""
    for mismatch in find_larger_mtus():
        try:
            lower_mtu(mismatch)
            log.info(
                "container on port %s: lowered the MTU of %s from %d to %d",
                mismatch.port,
                mismatch.interface,
                mismatch.mtu,
                mismatch.bridge_mtu,
            )
        except ProcessLookupError:  # the container has exited
            continue
        except (WeaveError, OSError) as error:
            text = f"cannot set the MTU of the container on port {mismatch.port}: {error}"
            if text not in logged_errors:
                log.warning("%s", text)
                logged_errors.add(text)
