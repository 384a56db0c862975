"""Networks on all hosts (`weave network`) behind the API: created, listed, removed and stored.

The plugin of each host asks for the list and has its Docker create them.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from weave_cli.base.errors import UsageError
from weave_cli.base.names import IPV6_OPTION, MTU_OPTION, PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Fixed, check_assignable, parse_any_cidr
from weave_cli.net.ipv6 import MIN_IPV6_MTU, check_ipv6_mtu, derive_subnet6, parse_subnet6
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import (
    MAX_NETWORKS,
    TOMBSTONE_S,
    Definition,
    check_name,
    decode_definitions,
    decode_tables,
    encode_definitions,
    encode_tables,
    network_key,
    read_subnet,
)
from weave_cli.router.networks.placement import (
    Placement,
    SubnetSurvey,
    contains,
    find_free_parts,
    place_beside,
)
from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)

#: In the store. Earlier releases read only the first.
_KEYS: Final = ("networks", "networksOutside")
#: How long the answers of other hosts hold.
_SURVEY_S: Final = 5.0
#: Prefix length of a subnet that we choose.
_CHOSEN_PREFIX_LEN: Final = 24


class NetworkDirectory:
    """The definitions, and which hosts have containers on them."""

    def __init__(
        self,
        channel: NetworkChannel,
        store: Store,
        *,
        whole: Cidr | None,
        default: Cidr | None,
        nickname_of: Callable[[PeerName], str],
        clock: Callable[[], float],
        pump: Callable[[], None],
        survey: Callable[[], Awaitable[SubnetSurvey]] | None = None,
        find_mtu: Callable[[], int | None] = lambda: None,
    ) -> None:
        """whole: the allocator's range; default: its default subnet, which the automatic network has; pump:
        writes what was saved and sends what waits; survey: asks all hosts where there is room beside the
        range; without it, all subnets are inside; find_mtu: returns this host's MTU for containers, if known.
        """
        self._channel = channel
        self._store = store
        self._whole = whole
        self._default = default
        self._nickname_of = nickname_of
        self._clock = clock
        self._pump = pump
        self._survey = survey
        self._find_mtu = find_mtu
        self._around: SubnetSurvey | None = None
        self._asked_at = 0.0

    def recall(self) -> None:
        texts = {key: self._store.find_text(key) for key in _KEYS}
        try:
            tables = {key: json.loads(text) for key, text in texts.items() if text is not None}
            self._channel.restore(decode_tables(tables))
        except (ValueError, UsageError) as error:
            log.error("networks of an earlier life are lost: %s", error)

    def save(self) -> None:
        """Store changed definitions, of ours or of others."""
        tables = encode_tables(self._channel.networks)
        for key in _KEYS:
            self._store.save_text(key, json.dumps(tables.get(key, {})))

    def networks(self) -> Sequence[Mapping[str, Any]]:
        """All networks by name, with their options for Docker and the hosts that have containers on them."""
        rows = encode_definitions(self._channel.networks)
        return [
            {"name": name, "key": network_key(name), **row, "hosts": self._hosts(name)}
            for name, row in rows.items()
        ]

    def subnets(self) -> Sequence[Cidr]:
        return [read_subnet(one.subnet) for one in self._living()]

    def has_ipv6(self) -> bool:
        """Whether any network gives IPv6 addresses to containers."""
        return any(IPV6_OPTION in dict(network.options) for network in self._living())

    async def create(
        self, name: str, subnet: Cidr | None, options: Mapping[str, str], *, is_internal: bool
    ) -> str:
        """Create a network on all hosts. Raises UsageError if that is not possible.

        Returns what to do if its subnet had to be inside that of the automatic network; else the empty text.
        """
        whole = self._check_new(name)
        if IPV6_OPTION in options:
            self._check_ipv6_mtu(options.get(MTU_OPTION, ""))
        around = None
        if self._survey is not None and not (subnet and contains(whole, subnet)):
            around = await self._ask_others(self._survey)
        self._check_new(name)  # another request may have been faster
        if subnet is None:
            placement = self._choose(name, whole, around)
        else:
            placement = self._place(subnet, whole, around)
        if IPV6_OPTION in options:
            options = {**options, IPV6_OPTION: str(self._place6(options[IPV6_OPTION], placement.subnet))}
        definition = Definition(
            version=0,
            subnet=str(placement.subnet),
            options=tuple(sorted(options.items())),
            is_internal=is_internal,
            allocated_from=str(placement.allocated_from) if placement.allocated_from else None,
        )
        decode_definitions(encode_definitions({name: definition}))
        self._channel.define(name, definition, self._clock())
        self._pump()
        if (
            subnet
            or around is None
            or self._default is None
            or not placement.subnet.network.overlaps(self._default.network)
        ):
            return ""
        if around.earlier:
            hosts = ", ".join(around.earlier)
            return f"Earlier releases of weave need that: upgrade {hosts}, then create {name} again."
        return "No private subnet outside the range is free on all hosts. Choose one with --subnet."

    async def _ask_others(self, survey: Callable[[], Awaitable[SubnetSurvey]]) -> SubnetSurvey:
        """Once for many networks that are made one after the other."""
        if self._around is None or not 0 <= self._clock() - self._asked_at < _SURVEY_S:
            self._around = await survey()
            self._asked_at = self._clock()
        return self._around

    def _check_new(self, name: str) -> Cidr:
        """Returns the allocation range. Raises UsageError if no network of that name can be made."""
        check_name(name)
        if self._whole is None:
            raise UsageError("networks of all hosts need the address allocator, which is switched off")
        known = self._channel.networks.get(name)
        if known is not None and not known.is_removed:
            raise UsageError(f"network {name} exists already, with subnet {known.subnet}")
        if not self._channel.has_room(name, self._clock()):
            raise UsageError(
                f"cannot create network {name}: {MAX_NETWORKS} names are in use, those of removed networks"
                f" included. These expire after {TOMBSTONE_S // 86400} days, once no host is away; until then"
                " use the name of a removed network again"
            )
        return self._whole

    def _check_ipv6_mtu(self, option: str) -> None:
        if option.isascii() and option.isdigit():
            check_ipv6_mtu(int(option[:6]), MTU_OPTION, "Raise it, or create the network without IPv6.")
        if (mtu := self._find_mtu()) is not None:
            hint = f"Launch all hosts with WEAVE_MTU={MIN_IPV6_MTU}, or create the network without IPv6."
            check_ipv6_mtu(mtu, "the MTU on this host", hint)

    def remove(self, name: str) -> None:
        """Remove a network from all hosts. Raises UsageError that names hosts with containers on it."""
        known = self._channel.networks.get(name)
        if known is None or known.is_removed:
            raise UsageError(f"there is no network {name}", hint="'weave network ls' lists them.")
        if hosts := self._hosts(name):
            raise UsageError(
                f"network {name} has containers on {', '.join(hosts)}",
                hint="Disconnect or remove them first.",
            )
        removed = Definition(
            version=0, subnet=known.subnet, is_removed=True, allocated_from=known.allocated_from
        )
        self._channel.define(name, removed, self._clock())
        self._pump()

    def _hosts(self, name: str) -> list[str]:
        holders = self._channel.holders(derive_isolated_network(network_key(name)).vni)
        return sorted(self._nickname_of(holder) or format_peer_name(holder) for holder in holders)

    def _place(self, subnet: Cidr, whole: Cidr, around: SubnetSurvey | None) -> Placement:
        """A subnet that the user has chosen. Raises UsageError if it cannot be had."""
        is_inside = contains(whole, subnet)
        earlier = around.earlier if around else ()
        if not is_inside and (around is None or earlier or subnet.network.overlaps(whole.network)):
            need = f", as earlier releases of weave need (on {', '.join(earlier)})" if earlier else ""
            raise UsageError(
                f"subnet {subnet} is not inside the range {whole} that addresses are given out from{need}"
            )
        for other in self._living():
            if subnet.network.overlaps(read_subnet(other.subnet).network):
                raise UsageError(f"subnet {subnet} overlaps with {other.subnet} of another network")
            if subnet.network.overlaps(other.reserved.network):
                raise UsageError(
                    f"subnet {subnet} overlaps with {other.reserved}, which is reserved for the network"
                    f" with subnet {other.subnet}"
                )
        if is_inside:
            return Placement(subnet)
        check_assignable([Fixed(Cidr(subnet.usable.start, subnet.prefix_len))])
        part = next(find_free_parts(whole, subnet.prefix_len, str(subnet), self._reserved()), None)
        if part is None:
            raise UsageError(
                f"the range {whole} has no free block of {1 << 32 - subnet.prefix_len} addresses for it",
                hint="Choose a smaller subnet.",
            )
        return Placement(subnet, part)

    def _place6(self, given: str, subnet: Cidr) -> Cidr:
        """The IPv6 subnet that the user has chosen, or one that goes with `subnet`. Raises UsageError."""
        subnet6 = parse_subnet6(given) if given else derive_subnet6(subnet)
        for other in self._living():
            text = dict(other.options).get(IPV6_OPTION)
            if text and subnet6.network.overlaps(parse_any_cidr(text).network):
                raise UsageError(f"subnet {subnet6} overlaps with {text} of another network")
        return subnet6

    def _choose(self, name: str, whole: Cidr, around: SubnetSurvey | None) -> Placement:
        """A free subnet that does not overlap with the automatic network's, if there is one: inside the range
        where the default subnet leaves room, else beside it.
        """
        if whole.prefix_len >= _CHOSEN_PREFIX_LEN:
            raise UsageError(f"the range {whole} is too small to choose a subnet", hint="Give --subnet.")
        if self._default is not None and not contains(self._default, whole):
            # Avoid the default subnet.
            taken = [self._default, *self._reserved()]
            inside = next(find_free_parts(whole, _CHOSEN_PREFIX_LEN, name, taken), None)
            if inside is not None:
                return Placement(inside)
        parts = partial(find_free_parts, whole, _CHOSEN_PREFIX_LEN, name, self._reserved())
        first = next(parts(), None)
        if first is None:
            raise UsageError(f"no free subnet is left in {whole}", hint="Give --subnet.")
        blocks = around.free_blocks if around and not around.earlier else ()
        return place_beside(whole, blocks, parts(), self.subnets()) or Placement(first)

    def _living(self) -> list[Definition]:
        return [one for one in self._channel.networks.values() if not one.is_removed]

    def _reserved(self) -> list[Cidr]:
        return [one.reserved for one in self._living()]
