"""The host's own addresses on the network (`weave expose`): bridge, firewall rules and storage.

Within one boot the bridge is authoritative, because commands can change it while no router runs. After a
reboot the bridge is gone, and the stored addresses are restored.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.host.devices.bridge import read_exposed, remove_exposed
from weave_cli.host.firewall.facts import Exposure
from weave_cli.host.system.identity import read_boot_id
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.ipv6 import Ipv6Subnets, derive_address6

if TYPE_CHECKING:
    from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)

#: Keys in the store.
_KEY: Final = "exposures"
_DNS_KEY: Final = "exposure dns"
_MASQUERADED: Final = "masquerade"
_PLAIN: Final = "plain"


class ExposureManager:
    """Adds and removes exposed addresses, and keeps the host and the store in sync."""

    def __init__(
        self,
        store: Store,
        apply: Callable[[tuple[Exposure, ...]], Awaitable[None]],
        pump: Callable[[], None],
        ipv6_subnets: Ipv6Subnets,
    ) -> None:
        """Create the manager, without restoring the stored addresses yet.

        `apply` sets the host's exposed addresses to exactly the given ones. `pump` commits the store.
        """
        self._store = store
        self._apply_all = apply
        self._ipv6_subnets = ipv6_subnets
        self._pump = pump
        self._boot_id = read_boot_id()
        self._exposures: dict[Cidr, Exposure] = {}
        #: Whether the host resolves names on this network. It ends with the last address.
        self.wants_dns = False
        self._on_change: Callable[[], Awaitable[None]] | None = None
        self._changing = asyncio.Lock()
        #: Changes wait for this, or they would overwrite the stored addresses of the previous run.
        self._is_recalled = asyncio.Event()

    def report_changes_to(self, callback: Callable[[], Awaitable[None]]) -> None:
        """Set the callback that is awaited after the addresses or `wants_dns` have changed."""
        self._on_change = callback

    def addresses(self) -> frozenset[int]:
        """The host's own addresses on the network."""
        return frozenset(cidr.address for cidr in self.cidrs())

    def cidrs(self) -> tuple[Cidr, ...]:
        """The host's own addresses, each IPv4 address before its IPv6 counterpart."""
        return tuple(exposure.cidr for exposure in self._with_ipv6(self._exposures.values()))

    async def recall(self) -> None:
        """Restore the stored addresses. Call it before the host's network is set up.

        `expose` and `hide` block until it has finished.
        """
        boot_id, saved = decode_exposures(self._store.find_text(_KEY) or "")
        present = await asyncio.to_thread(read_exposed)
        self._exposures = merge_exposures(
            saved, present, is_same_boot=boot_id == self._boot_id and present is not None
        )
        self.wants_dns = bool(self._store.find_text(_DNS_KEY))
        if self._exposures:
            log.info("exposed: %s", ", ".join(map(str, self._exposures)))
        with suppress(StoreError):  # the disk is full: the router must still start, and saves later
            self._save()
        await self._apply(self._exposures.values())
        self._is_recalled.set()

    async def expose(self, cidr: Cidr, *, masquerades: bool) -> None:
        """Add an address. On failure, raises HostError and changes nothing."""
        await self._is_recalled.wait()
        async with self._changing:
            wanted = {**self._exposures, cidr: Exposure(cidr, masquerades)}
            try:
                await self._apply(wanted.values())
            except BaseException:
                if cidr not in self._exposures:
                    await asyncio.to_thread(remove_exposed, cidr)
                raise
            self._exposures = wanted
            self._save()
            await self._notify()

    async def hide(self, cidr: Cidr) -> None:
        """Remove an address. It is not an error if the host does not have it."""
        await self._is_recalled.wait()
        async with self._changing:
            wanted = {key: exposure for key, exposure in self._exposures.items() if key != cidr}
            await self._apply(wanted.values())
            self._exposures = wanted
            await asyncio.to_thread(remove_exposed, cidr)
            self._save()  # last, so that a full disk does not leave the address without its firewall rules
            await self._notify()

    async def set_dns(self, *, wants_dns: bool) -> None:
        await self._is_recalled.wait()
        async with self._changing:
            self.wants_dns = wants_dns
            self._save()
            await self._notify()

    async def _notify(self) -> None:
        if self._on_change:
            await self._on_change()

    async def _apply(self, exposures: Iterable[Exposure]) -> None:
        await self._apply_all(tuple(self._with_ipv6(exposures)))

    def _with_ipv6(self, exposures: Iterable[Exposure]) -> Iterator[Exposure]:
        for exposure in exposures:
            yield exposure
            if subnet6 := self._ipv6_subnets.find(exposure.cidr):
                yield exposure._replace(cidr=derive_address6(subnet6, exposure.cidr.address))

    def _save(self) -> None:
        self.wants_dns = self.wants_dns and bool(self._exposures)
        self._store.save_text(_DNS_KEY, "yes" if self.wants_dns else "")
        self._store.save_text(_KEY, encode_exposures(self._boot_id, self._exposures.values()))
        self._pump()


def merge_exposures(
    saved: Iterable[Exposure], present: tuple[Cidr, ...] | None, *, is_same_boot: bool
) -> dict[Cidr, Exposure]:
    """The addresses to expose. `present`: those on the bridge; None if there is no bridge."""
    known = {exposure.cidr: exposure for exposure in saved}
    on_bridge = {cidr: known.get(cidr, Exposure(cidr)) for cidr in present or ()}
    return on_bridge if is_same_boot else {**known, **on_bridge}


def encode_exposures(boot_id: str, exposures: Iterable[Exposure]) -> str:
    """Encode exposed addresses for the store, as `BOOT-ID CIDR=masquerade CIDR=plain ...`."""
    fields = (f"{exposure.cidr}={_MASQUERADED if exposure.masquerades else _PLAIN}" for exposure in exposures)
    return " ".join((boot_id, *fields))


def decode_exposures(text: str) -> tuple[str, tuple[Exposure, ...]]:
    """Return the boot ID and addresses. Invalid entries are skipped, so that the router can still start."""
    boot_id, *fields = text.split() or [""]
    exposures: list[Exposure] = []
    for field in fields:
        cidr, _, mode = field.partition("=")
        try:
            exposures.append(Exposure(parse_cidr(cidr), mode != _PLAIN))
        except UsageError:
            log.warning("cannot restore exposed address %r: invalid CIDR", field)
    return boot_id, tuple(exposures)
