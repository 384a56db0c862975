"""Names from `weave dns-add` and `weave expose` in the router's database, so that they survive its restart.

A container's name is kept with the veth pair that leads to its address. As long as that pair exists and the
address is behind it, the container has neither stopped nor lost the address.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Final

from weave_cli.base.errors import UsageError
from weave_cli.base.names import EXPOSE_OWNER, EXTERN_OWNER
from weave_cli.host.system.identity import read_boot_id
from weave_cli.net.addresses import Cidr, parse_any_cidr
from weave_cli.net.ipv6 import find_ipv4
from weave_cli.router.dns.registry.entries import fold_name

if TYPE_CHECKING:
    from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)

#: In the store.
_KEY: Final = "names"


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptName:
    hostname: str
    owner: str
    """A container, or one of `weave:extern` and `weave:expose`."""
    address: int
    link: int = 0
    """For a container: the index of the interface on the host that leads to the address."""
    boot: str = ""
    """For a container: when that was."""
    local_subnet: str = ""
    """Of the address, if its network exists on this host only."""

    @property
    def subnet(self) -> Cidr | None:
        return parse_any_cidr(self.local_subnet) if self.local_subnet else None


class KeptNames:
    """Every change is noted in the store; the caller commits it."""

    def __init__(self, store: Store, boot: str | None = None) -> None:
        self._store = store
        self._boot = read_boot_id() if boot is None else boot
        self._names = _decode(store.find_text(_KEY) or "[]")

    def has_containers(self) -> bool:
        """Does `recall` need to know the addresses of containers?"""
        return any(name.link for name in self._names)

    def add(self, name: KeptName) -> None:
        """Keep a name; one that a container has must have its `link`."""
        name = replace(name, boot=self._boot if name.link else "")
        self._replace([*self._others(name.hostname, name.owner, name.address), name])

    def remove(self, hostname: str | None, owner: str | None, address: int | None) -> None:
        """Forget the names that match all filters; None matches everything."""
        self._replace(self._others(hostname, owner, address))

    def make_local(self, owner: str, address: int, subnet: Cidr) -> None:
        """The network of this address turned out to exist on this host only."""
        self._replace(
            [
                replace(name, local_subnet=str(subnet))
                if (name.owner, name.address) == (owner, address)
                else name
                for name in self._names
            ]
        )

    def recall(self, exposed: Collection[int], links: Mapping[int, Collection[int]]) -> list[KeptName]:
        """The names that are still right; the others are forgotten.

        exposed: addresses of the host itself; links: for each address of a container, which links lead to it.
        """

        def is_right(name: KeptName) -> bool:
            if name.owner == EXTERN_OWNER:
                return True
            if name.owner == EXPOSE_OWNER:
                return name.address in exposed
            return name.boot == self._boot and name.link in links.get(name.address, ())

        self._replace([name for name in self._names if is_right(name)])
        return list(self._names)

    def _others(self, hostname: str | None, owner: str | None, address: int | None) -> list[KeptName]:
        wanted = None if hostname is None else fold_name(hostname)
        return [
            name
            for name in self._names
            if (wanted is not None and fold_name(name.hostname) != wanted)
            or (owner is not None and name.owner != owner)
            or (address is not None and address not in (name.address, find_ipv4(name.address)))
        ]

    def _replace(self, names: list[KeptName]) -> None:
        if names != self._names:
            self._names = names
            self._store.save_text(_KEY, json.dumps([asdict(name) for name in names]))


def _decode(text: str) -> list[KeptName]:
    """What cannot be read is left out, as the router has to start nevertheless."""
    try:
        names = [KeptName(**row) for row in json.loads(text)]
        for name in names:
            _ = name.subnet
    except (TypeError, ValueError, UsageError) as error:
        log.error("names from 'weave dns-add' are lost: %s", error)
        return []
    return names
