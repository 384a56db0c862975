"""Reports duplicate addresses, and asks the hosts involved whether their containers still have them.

A container's record can outlive its address, for example on a host that runs neither plugin nor proxy.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import wait_for_event
from weave_cli.diagnosis.address_conflicts import describe_duplicate
from weave_cli.net.addresses import Range, format_address
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.duplicates import Use, list_duplicates, list_overlaps
from weave_cli.router.networks.placement import SubnetOffsets
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router_api.report.address_conflicts import AddressUser, DuplicateAddress
from weave_cli.router_api.report.duplicate_addresses import IN_USE, MAX_ADDRESSES, make_key, read_keys_in_use
from weave_cli.router_api.report.reports import Report

log = logging.getLogger(__name__)

#: Lets a burst of changes share one inquiry.
_DELAY_S: Final = 0.5
_RECHECK_S: Final = 10.0


class DuplicateMonitor:
    """A duplicate is reported at once, and until a host denies that it has the address."""

    def __init__(
        self,
        node: MeshNode,
        channel: NetworkChannel,
        inquiries: InquiryService,
        *,
        list_suspects: Callable[[], set[Use]],
        find_owner: Callable[[int], PeerName | None],
        is_settling: Callable[[str], bool],
    ) -> None:
        """find_owner: the host that owns an address of the address range. is_settling: see the arbiter."""
        self._node = node
        self._us = node.local_peer.name
        self._channel = channel
        self._list_suspects = list_suspects
        self._find_owner = find_owner
        self._is_settling = is_settling
        self._inquiries = inquiries
        self._denied: set[Use] = set()
        self._logged: set[str] = set()
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = supervise("duplicate addresses", self._run)

    def stop(self) -> None:
        if self._task:
            self._task.cancel()

    def check_soon(self) -> None:
        self._wake.set()

    def add_to(self, report: Report) -> None:
        if duplicates := self._list_duplicates():
            report["DuplicateAddresses"] = duplicates
        if overlaps := list_overlaps(self._channel.latest):
            report["OverlappingNetworks"] = overlaps

    def _list_duplicates(self) -> list[DuplicateAddress]:
        groups = list_duplicates(self._list_suspects() - self._denied)
        if not groups:
            return []
        # Not those that this host applies: all hosts must name the same rightful user.
        offsets = SubnetOffsets.of(self._channel.latest.values())
        return [self._describe(group, offsets) for group in groups]

    def _describe(self, uses: Sequence[Use], offsets: SubnetOffsets) -> DuplicateAddress:
        address = uses[0].address
        owner = self._find_owner(address - offsets.find(Range(address, address + 1)))
        rightful = next((use for use in uses if use.host == owner), uses[0])
        # The owner follows from the latest definition, which this host may be about to override.
        is_open = any(use.host == self._us and self._is_settling(use.network) for use in uses)
        return {
            "Address": format_address(address),
            "IsAllocated": rightful.is_allocated,
            "Users": [self._describe_user(use, is_rightful=is_open or use is rightful) for use in uses],
        }

    def _describe_user(self, use: Use, *, is_rightful: bool) -> AddressUser:
        name = format_peer_name(use.host)
        return {
            "Name": name,
            "NickName": escape_line(self._node.nickname_of(use.host) or name),
            "IsLocal": use.host == self._us,
            "Container": escape_line(use.container or use.container_id),
            "Network": escape_line(use.network),
            "IsRightful": is_rightful,
            "IsAutomatic": use.is_automatic,
        }

    async def _run(self) -> None:
        has_suspects = False
        while True:
            await wait_for_event(self._wake, _RECHECK_S if has_suspects else None)
            await asyncio.sleep(_DELAY_S)
            self._wake.clear()
            has_suspects = await self._check()

    async def _check(self) -> bool:
        """Ask the hosts involved. Returns whether there are any."""
        by_host: dict[PeerName, list[Use]] = defaultdict(list)
        for group in list_duplicates(self._list_suspects()):
            for use in group:
                if use.bridge:
                    by_host[use.host].append(use)
        denials = await asyncio.gather(*(self._list_denied(host, uses) for host, uses in by_host.items()))
        self._denied = set().union(*denials)
        texts = set(map(describe_duplicate, self._list_duplicates()))
        for text in sorted(texts - self._logged):
            log.warning("%s", text)
        self._logged = texts
        return bool(by_host)

    async def _list_denied(self, host: PeerName, uses: Sequence[Use]) -> set[Use]:
        denied: set[Use] = set()
        for start in range(0, len(uses), MAX_ADDRESSES):
            keys = {use: make_key(use.bridge, use.address) for use in uses[start : start + MAX_ADDRESSES]}
            used = read_keys_in_use(Json(await self._inquire(host, keys.values())))
            if used is None:
                denied.update(self._denied.intersection(keys))
            else:
                denied.update(use for use, key in keys.items() if key not in used)
        return denied

    async def _inquire(self, host: PeerName, keys: Collection[str]) -> Mapping[str, Any] | None:
        if host == self._us:
            return await self._inquiries.respond(IN_USE, list(keys))
        return (await self._inquiries.ask_all(IN_USE, list(keys), [host]))[host]
