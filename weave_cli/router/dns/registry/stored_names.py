"""Names in the router's database, which survive a router restart.

Names from `weave dns-add` and `weave expose` are persistent. A container's name is stored with the veth pair
that leads to its address: while that pair exists and has the address, the container is still running with it.

All other names are saved in a snapshot at shutdown, which the next run serves briefly (previous_names.py).
"""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from weave_cli.base.constants import EXPOSE_OWNER, EXTERN_OWNER
from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.system.identity import read_boot_id
from weave_cli.net.addresses import Cidr, parse_any_cidr
from weave_cli.net.ipv6 import find_ipv4
from weave_cli.router.dns.registry.entries import Identity, NameEntry, fold_name
from weave_cli.store.database import Store
from weave_cli.store.formats import complete_name

log = logging.getLogger(__name__)


#: Store key of the persistent names.
_KEY: Final = "names"


@dataclass(frozen=True, slots=True, kw_only=True)
class PersistentName:
    hostname: str
    #: A container ID, `weave:extern` or `weave:expose`.
    owner: str
    address: int
    #: For a container: the index of the host-side interface that leads to the address.
    link: int = 0
    #: For a container: the boot ID for which `link` is valid.
    boot: str = ""
    #: The address's subnet, if its network exists only on this host.
    local_subnet: str = ""

    @property
    def subnet(self) -> Cidr | None:
        return parse_any_cidr(self.local_subnet) if self.local_subnet else None


class PersistentNames:
    """The persistent names. Every change is written to the store.

    The caller commits it, unless it `must_store`: then it is committed at once, or fails with StoreError.
    """

    def __init__(self, store: Store, boot: str | None = None) -> None:
        self._store = store
        self._boot = read_boot_id() if boot is None else boot
        self._names = _decode(store.find_text(_KEY) or "[]")

    def has_containers(self) -> bool:
        """Whether `recall` needs the addresses of containers."""
        return any(name.link for name in self._names)

    def add(self, name: PersistentName, *, must_store: bool = False) -> None:
        """Store a name. A container's name must have its `link` set."""
        name = replace(name, boot=self._boot if name.link else "")
        self._replace([*self._others(name.hostname, name.owner, name.address), name], must_store=must_store)

    def remove(
        self, hostname: str | None, owner: str | None, address: int | None, *, must_store: bool = False
    ) -> None:
        """Delete the names that match all filters; None matches everything."""
        self._replace(self._others(hostname, owner, address), must_store=must_store)

    def make_local(self, owner: str, address: int, subnet: Cidr) -> None:
        """Record that the network of this address exists only on this host."""
        self._replace(
            [
                replace(name, local_subnet=str(subnet))
                if (name.owner, name.address) == (owner, address)
                else name
                for name in self._names
            ]
        )

    def recall(self, exposed: Collection[int], links: Mapping[int, Collection[int]]) -> list[PersistentName]:
        """Return the names that are still valid, and delete the others.

        `exposed` are the host's own addresses; `links` maps each container address to the links that lead to
        it.
        """

        def is_valid(name: PersistentName) -> bool:
            if name.owner == EXTERN_OWNER:
                return True
            if name.owner == EXPOSE_OWNER:
                return name.address in exposed
            return name.boot == self._boot and name.link in links.get(name.address, ())

        self._replace([name for name in self._names if is_valid(name)])
        return list(self._names)

    def _others(self, hostname: str | None, owner: str | None, address: int | None) -> list[PersistentName]:
        wanted = None if hostname is None else fold_name(hostname)
        return [
            name
            for name in self._names
            if (wanted is not None and fold_name(name.hostname) != wanted)
            or (owner is not None and name.owner != owner)
            or (address is not None and address not in (name.address, find_ipv4(name.address)))
        ]

    def _replace(self, names: list[PersistentName], *, must_store: bool = False) -> None:
        if names != self._names:
            text = json.dumps([_encode_name(name) for name in names])
            if must_store:
                self._store.commit_texts({_KEY: text})
            else:
                self._store.save_text(_KEY, text)
            self._names = names


def _encode_name(name: PersistentName) -> dict[str, Any]:
    return {
        "hostname": name.hostname,
        "owner": name.owner,
        "address": name.address,
        "link": name.link,
        "boot": name.boot,
        "local_subnet": name.local_subnet,
    }


def _decode_name(row: Mapping[str, Any]) -> PersistentName:
    return PersistentName(
        hostname=row["hostname"],
        owner=row["owner"],
        address=row["address"],
        link=row["link"],
        boot=row["boot"],
        local_subnet=row["local_subnet"],
    )


def _decode(text: str) -> list[PersistentName]:
    """Decode the stored names. Unreadable data is discarded, because the router must start anyway."""
    try:
        names = [_decode_name(complete_name(row)) for row in json.loads(text)]
        for name in names:
            _ = name.subnet
    except (KeyError, TypeError, ValueError, UsageError) as error:
        log.error("discarding unreadable stored names from 'weave dns-add': %s", error)
        return []
    return names


#: Store key of the snapshot. Its value is `running` while the router runs, and after it was killed.
_SNAPSHOT_KEY: Final = "former name entries"
_RUNNING: Final = "running"
#: In an older snapshot, addresses may belong to other containers by now.
MAX_SNAPSHOT_AGE_S: Final = 60.0
#: Writing more names would delay the router's shutdown.
_MAX_SNAPSHOT_NAMES: Final = 20_000


def take_name_snapshot(store: Store, now: float) -> list[Identity] | None:
    """Consume the previous run's snapshot: empty if it is too old, None if the names were lost."""
    text = store.find_text(_SNAPSHOT_KEY)
    store.save_text(_SNAPSHOT_KEY, _RUNNING)
    if text is None:
        return []
    if text == _RUNNING:
        return None
    try:
        return _decode_snapshot(Json.parse(text), now)
    except JsonError as error:
        log.warning("discarding unreadable names of the previous run: %s", error)
        return None


def _decode_snapshot(saved: Json, now: float) -> list[Identity] | None:
    if not 0 <= now - saved["time"].number() <= MAX_SNAPSHOT_AGE_S:
        return []
    # After a reboot the containers have other addresses.
    if saved["boot"].raw != read_boot_id():
        return None
    rows = (row.row(4) for row in saved["names"].elements())
    return [
        (container.text(), PeerName(origin.integer()), address.integer(), hostname.text())
        for container, origin, address, hostname in rows
    ]


def save_name_snapshot(
    store: Store, entries: Iterable[NameEntry], now: float, missing: Iterable[Identity] = ()
) -> None:
    """Save a snapshot. `missing` are names from the previous snapshot that have not returned yet.

    Hostnames come first, so that reverse lookups prefer them.
    """
    live = sorted((entry for entry in entries if entry.is_alive), key=lambda entry: not entry.is_hostname)
    names = [*dict.fromkeys([*(entry.identity for entry in live), *missing])]
    if len(names) <= _MAX_SNAPSHOT_NAMES:
        store.save_text(_SNAPSHOT_KEY, json.dumps({"time": now, "boot": read_boot_id(), "names": names}))
