"""Restores the `tc` filters that other programs remove.

The kernel reports each removal, so an idle host polls nothing. Filters are only added: those that exist, and
other programs' qdiscs, stay as they are.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Callable, Collection
from typing import Final

from weave_cli.daemon.tasks import wait_for_event
from weave_cli.host.changes import receive_event
from weave_cli.host.devices.exposure_link import ExposureLink
from weave_cli.host.devices.tc_bpf import Filters, attach_filters, open_filter_events, read_removals
from weave_cli.host.devices.wanted_filters import DeviceFilters, FilterInputs, Purpose, list_missing_filters
from weave_cli.net.network_limit import NetworkLimit

log = logging.getLogger(__name__)

#: A script that replaces a qdisc would fail if ours came back between its commands.
_DEBOUNCE_S: Final = 1.0
_RETRY_S: Final = 10.0


class FilterUpkeep:
    """Checks all devices at the start, and then those that lose a filter. Kernel calls run in threads."""

    def __init__(self, limit: NetworkLimit, tunnel: Filters | None, changing: asyncio.Lock) -> None:
        """`changing` is held while the devices of an isolated network or an exposure are set up."""
        self._limit = limit
        self._tunnel = tunnel
        self._changing = changing
        self._list_exposures: Callable[[], Collection[ExposureLink]] = tuple
        #: The names of the devices whose filters could not be restored, by index.
        self.unprotected: dict[int, str] = {}
        #: The indices of the devices to check; None for all.
        self._due: set[int] | None = None
        self._wake = asyncio.Event()

    def follow_exposures(self, list_exposures: Callable[[], Collection[ExposureLink]]) -> None:
        """Also keep the filters of the host's interfaces on isolated networks, which this function lists."""
        self._list_exposures = list_exposures

    def check_soon(self, index: int) -> None:
        if self._due is not None:
            self._due.add(index)
        self._wake.set()

    async def follow_removals(self) -> None:
        """Note the devices that `repair_forever` must check. Runs forever."""
        with open_filter_events() as events:
            datagram = b""
            while True:
                if not datagram:  # at startup, or after lost events
                    self._due = None
                    self._wake.set()
                for index in read_removals(datagram):
                    self.check_soon(index)
                datagram = await receive_event(events)

    async def repair_forever(self) -> None:
        while True:
            await wait_for_event(self._wake, _RETRY_S if self.unprotected else None)
            self._wake.clear()
            due = None if self._due is None else self._due | self.unprotected.keys()
            self._due = set()
            try:
                await self._repair(due)
            except Exception:
                self._due = None  # this task is restarted, and no event would come again
                self._wake.set()
                raise

    async def _repair(self, indices: Collection[int] | None) -> None:
        missing = await self._list_missing(indices)
        for entry in missing:
            # Logged now, because a regular repair of the device may come first.
            if entry.device.is_up and entry.device.index not in self.unprotected:
                log.warning("restoring %s, which were missing", _describe(entry))
        unprotected = {}
        if missing:
            await asyncio.sleep(_DEBOUNCE_S)
            async with self._changing:
                # Read them again, because a device may have been in the middle of its setup or removal.
                for entry in await self._list_missing({entry.device.index for entry in missing}):
                    if not await self._restore(entry) and entry.purpose is not Purpose.LINK_LOCAL:
                        unprotected[entry.device.index] = entry.device.name
        self.unprotected = unprotected

    async def _restore(self, missing: DeviceFilters) -> bool:
        """Returns whether it has succeeded. A failure is logged only once."""
        reason = await asyncio.to_thread(_try_attach, missing)
        has_failed_before = missing.device.index in self.unprotected
        if reason and not has_failed_before:
            log.error("cannot restore %s: %s", _describe(missing), reason)
        elif has_failed_before and not reason:
            log.info("restored %s", _describe(missing))
        return not reason

    async def _list_missing(self, indices: Collection[int] | None) -> list[DeviceFilters]:
        inputs = FilterInputs(
            self._limit, knows_subnets=True, tunnel=self._tunnel, exposures=tuple(self._list_exposures())
        )
        return await asyncio.to_thread(list_missing_filters, inputs, indices)


def _describe(missing: DeviceFilters) -> str:
    return f"the tc filters of {missing.device.name} for {missing.purpose.value}"


def _try_attach(missing: DeviceFilters) -> str:
    """Add the filters. Returns why that is not possible; empty on success."""
    known = {slot: rules for slot, rules in missing.filters.items() if rules is not None}
    if missing.foreign_qdisc:
        return f"another program has added a qdisc of the kind {missing.foreign_qdisc}"
    if len(known) < len(missing.filters):
        return "the device's addresses are not recorded"
    try:
        attach_filters(missing.device.index, known, replaces=False)
    except OSError as error:
        if error.errno != errno.ENODEV:
            return error.strerror or str(error)
    return ""
