"""Creates, lists, removes and stores the networks of `weave network` for the HTTP API.

The plugin on each host watches the list and creates the networks in its Docker daemon.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from weave_cli.base.constants import IPV6_OPTION, MTU_OPTION
from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.net.addresses import Cidr, Fixed, Range, check_assignable, parse_any_cidr, parse_subnet
from weave_cli.net.ipv6 import MIN_IPV6_MTU, check_ipv6_mtu, derive_subnet6, parse_subnet6
from weave_cli.net.network_definition import (
    MAX_NETWORKS,
    TOMBSTONE_S,
    Definition,
    decode_definition,
    encode_definition,
    read_subnet,
)
from weave_cli.net.network_limit import list_subnets
from weave_cli.net.networks import derive_isolated_network
from weave_cli.net.only_networks import describe_unlisted
from weave_cli.net.reserved_networks import check_new_name
from weave_cli.net.unsupported_options import check_supported
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import (
    Held,
    check_name,
    decode_definitions,
    decode_tables,
    encode_definitions,
    encode_tables,
    network_key,
)
from weave_cli.router.networks.former_blocks import FormerBlocks, decode_blocks
from weave_cli.router.networks.options import prepare_options
from weave_cli.router.networks.placement import (
    CHOSEN_PREFIX_LEN,
    Placement,
    SubnetSurvey,
    find_free_parts,
    find_preferred,
    overlaps_any,
    place_at_offset,
    place_outside,
)
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.shared_networks import NetworkEntry, NetworkRequest
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

#: Keys in the store: the two tables of definitions.py.
_KEYS: Final = ("networks", "networksOutside")
#: The definitions that this host holds, each with `yieldsTo`.
_HELD_KEY: Final = "networksHeld"
#: See former_blocks.py.
_FORMER_KEY: Final = "networksFormer"
#: The definitions that a host with `--only-networks` has accepted.
_ACCEPTED_KEY: Final = "networksAccepted"
_SURVEY_CACHE_S: Final = 5.0


class NetworkDirectory:
    """The network definitions, and which hosts have containers on each network."""

    def __init__(
        self,
        channel: NetworkChannel,
        store: Store,
        former: FormerBlocks,
        *,
        whole: Cidr | None,
        default: Cidr | None,
        nickname_of: Callable[[PeerName], str],
        clock: Callable[[], float],
        pump: Callable[[], None],
        survey: Callable[[], Awaitable[SubnetSurvey]],
        find_mtu: Callable[[], int | None],
        list_available: Callable[[], list[Range]] = list,
    ) -> None:
        """Create the directory of mesh-wide networks.

        whole: the address range. default: its default subnet, used by the automatic network. survey:
        asks all hosts which blocks outside the range are free. find_mtu: this host's container MTU, if known.
        list_available: the free ranges of reachable hosts, which are preferred for new subnets.
        """
        self._channel = channel
        self._store = store
        self._former = former
        self._whole = whole
        self._default = default
        self._nickname_of = nickname_of
        self._clock = clock
        self._pump = pump
        self._run_survey = survey
        self._find_mtu = find_mtu
        self._list_available = list_available
        self._cached_survey: SubnetSurvey | None = None
        self._surveyed_at = 0.0
        self._requests: dict[str, Definition] = {}
        """The networks that this host's operator has asked for, until the plugin is told."""

    def restore(self) -> None:
        texts = {key: self._store.find_text(key) for key in _KEYS}
        try:
            tables = {key: json.loads(text) for key, text in texts.items() if text is not None}
            self._channel.restore(decode_tables(Json(tables)))
            rows = Json.parse(self._store.find_text(_HELD_KEY) or "{}")
            for name, definition in decode_definitions(rows).items():
                self._channel.held[name] = Held(definition, rows[name].get("yieldsTo", "").text())
            self._restore_accepted()
            text = self._store.find_text(_FORMER_KEY)
            self._former.restore(decode_blocks(Json.parse(text)) if text else None, self._known())
        except (ValueError, UsageError) as error:
            log.error("cannot load the stored networks: %s", error)

    def _restore_accepted(self) -> None:
        """A network that is newly listed starts with the definition that the host has."""
        channel = self._channel
        applied = {name: network for name, network in channel.networks.items() if not network.is_removed}
        known = applied | decode_definitions(Json.parse(self._store.find_text(_ACCEPTED_KEY) or "{}"))
        channel.accepted = {name: known[name] for name in known.keys() & channel.only_networks}

    def save(self) -> None:
        """Store the current definitions."""
        for key, text in _encode_texts(self._channel.latest).items():
            self._store.save_text(key, text)
        rows = encode_definitions({name: held.definition for name, held in self._channel.held.items()})
        for name, held in self._channel.held.items():
            rows[name]["yieldsTo"] = held.yields_to
        self._store.save_text(_HELD_KEY, json.dumps(rows))
        self._store.save_text(_ACCEPTED_KEY, json.dumps(encode_definitions(self._channel.accepted)))
        self._former.observe(self._known())
        self._former.review(self._clock())  # notes the hosts that are here to see the change
        self._save_former()

    def review_former(self) -> None:
        """Forget the former blocks that no host can use any more."""
        if self._former.review(self._clock()):
            self._save_former()

    def _save_former(self) -> None:
        self._store.save_text(_FORMER_KEY, json.dumps(self._former.encode()))

    def networks(self) -> list[NetworkEntry]:
        """All networks, also removed ones, sorted by name."""
        channel = self._channel
        return [
            NetworkEntry(
                name,
                self._key(name),
                channel.find_wanted(name),
                tuple(self._hosts(name)),
                is_excluded=channel.is_excluded(name) or channel.needs_automatic_network(name),
            )
            for name in sorted(channel.latest)
        ]

    def subnets(self) -> Sequence[Cidr]:
        return [read_subnet(network.subnet) for network in self._admitted()]

    def list_all_subnets(self) -> list[Cidr]:
        """Like `subnets`, but sorted, and with those of IPv6."""
        return sorted((subnet for network in self._admitted() for subnet in list_subnets(network)), key=str)

    def has_ipv6(self) -> bool:
        """Whether any network gives IPv6 addresses to containers."""
        return any(IPV6_OPTION in dict(network.options) for network in self._admitted())

    async def create(self, name: str, request: NetworkRequest) -> str:
        """Create a network on all hosts. Raises UsageError if that is not possible.

        Returns advice if the subnet had to overlap the automatic network's; otherwise an empty string.
        """
        subnet = parse_subnet(request.subnet) if request.subnet else None
        whole = self._check_new(name)
        check_supported(request.options, is_internal=request.is_internal)
        options = prepare_options(request.options, subnet)
        if IPV6_OPTION in options:
            self._check_ipv6_mtu(options.get(MTU_OPTION, ""))
        if subnet is None:
            survey = await self._get_survey()
            self._check_new(name)  # a concurrent request may have created it
            placement = self._choose(name, whole, survey)
        else:
            placement = self._place(subnet, whole)
        if IPV6_OPTION in options:
            options = {**options, IPV6_OPTION: str(self._place6(options[IPV6_OPTION], placement.subnet))}
        definition = replace(request, options=options).to_definition(
            placement.subnet, placement.allocated_from
        )
        decode_definition(Json(encode_definition(definition)))  # peers would close the connection
        self._define(name, definition)
        self._requests[name] = self._channel.latest[name]
        self._pump()
        if subnet or self._default is None or not placement.subnet.network.overlaps(self._default.network):
            return ""
        return "No private subnet outside the range is free on all hosts. Choose one with --subnet."

    def accept(self, name: str) -> None:
        """Apply a network that waits for this host's operator. Raises UsageError if there is none."""
        latest = self._channel.latest.get(name)
        if latest is None or latest.is_removed:
            raise UsageError(f"there is no network {name!r:.80}")
        self._check_listed(name)
        if self._channel.list_unaccepted(name):
            accepted = encode_definitions({**self._channel.accepted, name: latest})
            self._store.commit_texts({_ACCEPTED_KEY: json.dumps(accepted)})
        log.info("the operator accepts network %s with subnet %s", name, latest.subnet)
        self._requests[name] = latest
        self._channel.accept(name)
        self._pump()

    def take_requests(self) -> list[str]:
        """The networks that the operator has asked for since the last call, if they are unchanged."""
        latest = self._channel.latest
        names = [name for name, network in self._requests.items() if latest.get(name) == network]
        self._requests.clear()
        return names

    def _check_listed(self, name: str) -> None:
        if self._channel.is_excluded(name):
            raise describe_unlisted(name, tuple(self._channel.only_networks))

    async def _get_survey(self) -> SubnetSurvey:
        """Cache the survey briefly, for networks that are created in a row."""
        if self._cached_survey is None or self._clock() - self._surveyed_at >= _SURVEY_CACHE_S:
            self._cached_survey = await self._run_survey()
            self._surveyed_at = self._clock()
        return self._cached_survey

    def _check_new(self, name: str) -> Cidr:
        """Return the address range. Raises UsageError if no network with this name can be created."""
        check_name(name)
        self._check_listed(name)
        if self._whole is None:
            raise UsageError("cannot create a network: the address allocator is disabled")
        known = self._channel.latest.get(name)
        if known is not None and not known.is_removed:
            raise UsageError(
                f"network {name} already exists, with subnet {known.subnet}",
                hint=f"To use it on this host, run 'weave network wait {name}'.",
            )
        check_new_name(name)
        if not self._channel.has_room(name, self._clock()):
            raise UsageError(
                f"cannot create network {name}: {MAX_NETWORKS} names are in use, including those of removed"
                f" networks. These expire after {TOMBSTONE_S // 86400} days if all hosts are reachable; until"
                " then, reuse the name of a removed network"
            )
        return self._whole

    def _check_ipv6_mtu(self, option: str) -> None:
        if option.isascii() and option.isdigit():
            check_ipv6_mtu(int(option[:6]), MTU_OPTION, "Raise it, or create the network without IPv6.")
        if (mtu := self._find_mtu()) is not None:
            hint = f"Launch all hosts with WEAVE_MTU={MIN_IPV6_MTU}, or create the network without IPv6."
            check_ipv6_mtu(mtu, "the MTU on this host", hint)

    def remove(self, name: str) -> None:
        """Remove a network from all hosts. Fails if it does not exist or any host has containers on it."""
        known = self._channel.networks.get(name)
        if known is None or known.is_removed:
            raise UsageError(f"there is no network {name}", hint="List networks with 'weave network ls'.")
        if hosts := self._hosts(name):
            raise RequestRefusedError(
                f"network {name} has containers on {', '.join(hosts)}", Reason.NETWORK_IN_USE
            )
        removed = Definition(
            version=0, subnet=known.subnet, is_removed=True, allocated_from=known.allocated_from
        )
        self._define(name, removed)
        self._pump()

    def _define(self, name: str, definition: Definition) -> None:
        """Store a definition first, because other hosts apply it at once. Raises StoreError."""
        channel = self._channel
        now = self._clock()
        latest = {**channel.latest, name: channel.add_version(name, definition, now)}
        self._store.commit_texts(_encode_texts(latest))
        channel.define(name, definition, now)

    def _key(self, name: str) -> str:
        return network_key(name, self._channel.find_wanted(name))

    def _hosts(self, name: str) -> list[str]:
        holders = self._channel.holders(derive_isolated_network(self._key(name)).vni)
        return sorted(self._nickname_of(holder) or format_peer_name(holder) for holder in holders)

    def _place(self, subnet: Cidr, whole: Cidr) -> Placement:
        """Place a subnet that the user chose. Raises UsageError if it is not available."""
        is_inside = whole.covers(subnet)
        if not is_inside and subnet.network.overlaps(whole.network):
            raise UsageError(f"subnet {subnet} is not inside the range {whole} for address allocation")
        for other in self._active():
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
        if placement := self._place_as_before(subnet, whole):
            return placement
        available = self._list_available()
        part = next(find_free_parts(whole, subnet.prefix_len, str(subnet), self._reserved(), available), None)
        if part is None:
            raise UsageError(
                f"the range {whole} has no free block of {subnet.network.size} addresses for {subnet}",
                hint="Choose a smaller subnet.",
            )
        return Placement(subnet, part)

    def _place_as_before(self, subnet: Cidr, whole: Cidr) -> Placement | None:
        """Give a subnet's addresses their former counterparts, which a host that is away may still use."""
        overlapping = [block for block in self._former if block.subnet.network.overlaps(subnet.network)]
        in_use = [block for block in overlapping if self._former.find_user(block, self._clock()) is not None]
        # Only one can be kept: the one that covers most of the subnet. Of several that cover all of it, an
        # absent host most likely has the oldest whose replacement it has missed.
        candidates = sorted(reversed(in_use), key=self._former.is_probably_unused) or overlapping
        for block in sorted(candidates, key=lambda block: max(block.subnet.prefix_len, subnet.prefix_len)):
            placement = place_at_offset(whole, subnet, block.offset)
            if placement is None or placement.allocated_from is None:
                continue
            # A host that seems to follow may have just booted, and be about to start its containers.
            if self._former.is_unconfirmed(block) or not overlaps_any(
                placement.allocated_from, self._reserved()
            ):
                return placement
        return None

    def _place6(self, given: str, subnet: Cidr) -> Cidr:
        """Return the given IPv6 subnet, or derive one from `subnet`. Raises UsageError if it is in use."""
        subnet6 = parse_subnet6(given) if given else derive_subnet6(subnet)
        for other in self._active():
            text = other.subnet6
            if text and subnet6.network.overlaps(parse_any_cidr(text).network):
                raise UsageError(f"subnet {subnet6} overlaps with {text} of another network")
        return subnet6

    def _choose(self, name: str, whole: Cidr, survey: SubnetSurvey) -> Placement:
        """Choose a free subnet, if possible one that does not overlap the automatic network's.

        Tries the part of the range outside the default subnet, the preferred range, and then the free blocks.
        """
        if whole.prefix_len >= CHOSEN_PREFIX_LEN:
            raise UsageError(f"the range {whole} is too small to choose a subnet", hint="Specify --subnet.")
        available = self._list_available()
        if self._default is not None and not self._default.covers(whole):
            taken = [self._default, *self._reserved()]
            inside = next(find_free_parts(whole, CHOSEN_PREFIX_LEN, name, taken, available), None)
            if inside is not None:
                return Placement(inside)
        if survey.is_preferred_free and (preferred := self._choose_preferred(name, whole, available)):
            return preferred
        parts = partial(find_free_parts, whole, CHOSEN_PREFIX_LEN, name, self._reserved(), available)
        first = next(parts(), None)
        if first is None:
            raise UsageError(f"no free subnet is left in {whole}", hint="Specify --subnet.")
        # A chosen subnet's offset is a multiple of the range's size.
        mapped_differently = [block.subnet for block in self._former if block.offset % whole.network.size]
        subnets = [read_subnet(network.subnet) for network in self._active()]
        outside = place_outside(whole, survey.free_blocks, parts(), [*subnets, *mapped_differently])
        return outside or Placement(first)

    def _choose_preferred(self, name: str, whole: Cidr, available: Sequence[Range]) -> Placement | None:
        taken = [*self._reserved(), *(read_subnet(network.subnet) for network in self._active())]
        for block in find_preferred(whole, name, available):
            mapped_differently = (former.subnet for former in self._former if former.offset != block.offset)
            avoided = [*taken, *mapped_differently]
            if not overlaps_any(block.subnet, avoided) and not overlaps_any(block.allocated_from, taken):
                return Placement(block.subnet, block.allocated_from)
        return None

    def _known(self) -> list[Definition]:
        held = (entry.definition for entry in self._channel.held.values())
        return [*self._channel.latest.values(), *held]

    def _active(self) -> list[Definition]:
        return [network for network in self._known() if not network.is_removed]

    def _admitted(self) -> list[Definition]:
        """The definitions that may affect this host's containers."""
        channel = self._channel
        if not channel.only_networks:
            return self._active()
        listed = (network for name, network in channel.networks.items() if name in channel.only_networks)
        return [network for network in listed if not network.is_removed]

    def _reserved(self) -> list[Cidr]:
        return [network.reserved for network in self._active()]


def _encode_texts(definitions: Mapping[str, Definition]) -> dict[str, str]:
    tables = encode_tables(definitions)
    return {key: json.dumps(tables.get(key, {})) for key in _KEYS}
