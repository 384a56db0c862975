"""The host's own addresses on the network (`weave expose`): bridge, firewall rules and storage.

Within one boot the bridge is authoritative, because commands can change it while no router runs. After a
reboot the bridge is gone, and the stored addresses are restored.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.host.devices.bridge import read_exposed, remove_exposed
from weave_cli.host.firewall.facts import Exposure
from weave_cli.host.firewall.own_rules import list_closed_exposures
from weave_cli.host.system.identity import read_boot_id
from weave_cli.host.system.pending_exposures import read_pending, remove_pending
from weave_cli.net.addresses import Cidr, Cidr6, parse_any_cidr, parse_cidr, select_family
from weave_cli.net.ipv6 import Ipv6Subnets, derive_address6

if TYPE_CHECKING:
    from weave_cli.store.database import Store

log = logging.getLogger(__name__)

#: Keys in the store.
_KEY: Final = "exposures"
_DNS_KEY: Final = "exposure dns"
#: `{"10.32.0.1/12": ["192.168.1.0/24"]}`.
_SOURCES_KEY: Final = "exposure sources"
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

    def list_sources(self, cidr: Cidr | None = None) -> list[Cidr]:
        """The subnets that any address admits, or only those that reach the subnet of this one."""
        exposures = self._with_ipv6(self._exposures.values())
        # The firewall admits machines to the whole subnet of an address.
        matching = (exposure for exposure in exposures if cidr is None or exposure.cidr.covers(cidr))
        sources = dict.fromkeys(source for exposure in matching for source in exposure.allow_from)
        return list(sources) if cidr is None else select_family(sources, like=cidr)

    async def recall(self) -> None:
        """Restore the stored addresses. Call it before the host's network is set up.

        `expose` and `hide` block until it has finished.
        """
        boot_id, saved = decode_exposures(self._store.find_text(_KEY) or "")
        sources = decode_sources(self._store.find_text(_SOURCES_KEY) or "{}")
        if any(sources.values()):
            # 0.11.0's command recorded a closed list only in the rules, and it must not reopen.
            for cidr in await asyncio.to_thread(list_closed_exposures):
                sources.pop(str(cidr), None)
        saved = tuple(entry._replace(allow_from=sources.get(str(entry.cidr), ())) for entry in saved)
        present = await asyncio.to_thread(read_exposed)
        pending = filter(None, map(read_pending, present or ()))
        self._exposures = merge_exposures(
            (*saved, *pending), present, is_same_boot=boot_id == self._boot_id and present is not None
        )
        self.wants_dns = bool(self._store.find_text(_DNS_KEY))
        if self._exposures:
            log.info("exposed: %s", ", ".join(map(str, self._exposures)))
        with suppress(StoreError):  # the disk is full: the router must still start, and saves later
            self._save()
            for cidr in present or ():
                remove_pending(cidr)
        await self._apply(self._exposures.values())
        self._is_recalled.set()

    async def expose(self, cidr: Cidr, *, masquerades: bool, allow_from: tuple[Cidr, ...]) -> None:
        """Add an address or replace its settings. On failure, raises WeaveError and changes nothing."""
        for source in allow_from:
            if isinstance(source, Cidr6) and not self._ipv6_subnets.is_on:
                raise UsageError(f"cannot admit {source}: this host was launched without --ipv6")
        await self._is_recalled.wait()
        async with self._changing:
            wanted = {**self._exposures, cidr: Exposure(cidr, masquerades, allow_from)}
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
        self._store.save_text(_SOURCES_KEY, encode_sources(self._exposures.values()))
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


def encode_sources(exposures: Iterable[Exposure]) -> str:
    return json.dumps({str(entry.cidr): list(map(str, entry.allow_from)) for entry in exposures})


def decode_sources(text: str) -> dict[str, tuple[Cidr, ...]]:
    """Return the admitted subnets by exposed address. Unreadable data admits no machine."""
    try:
        return {cidr: tuple(map(parse_any_cidr, sources)) for cidr, sources in json.loads(text).items()}
    except (AttributeError, TypeError, ValueError, UsageError) as error:
        log.error("discarding the unreadable list of 'weave expose --allow-from': %s", error)
        return {}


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
