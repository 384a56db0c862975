"""Chooses this host's MTU, so that all hosts arrive at the same one. No I/O.

Each router announces a limit, and uses the lowest limit in the mesh. A limit covers what only that router
knows: its paths, and the hosts that are away. It never includes the announcement of a
host in the mesh, or two hosts would hold each other down forever.
See docs/internals/data-path.md#all-hosts-agree-on-one-mtu.

Unless WEAVE_MTU sets the limit, it is the lowest MTU that the default route and the routes to neighbours
allow. A wider route does not raise it, because a switch may not carry what the interface allows. An absent
host's last limit also counts, because new containers must reach that host when it returns.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.router.datapath.mtu.channel import Announcement

#: A higher limit must last this long. Meanwhile the paths are probed, as the kernel forgets a path's MTU.
RISE_DELAY_S: Final = 5.0
#: A host that owns no addresses has left for good after this time. It is usually enough for a restart.
DEPARTURE_S: Final = 60.0
#: WEAVE_MTU on other hosts cannot lower the MTU below what every IPv4 host accepts.
_MIN_MTU: Final = 576
_NO_LIMIT: Final = 65_535


class HostLimits(NamedTuple):
    """The largest MTU that our path to a host allows, and that the host itself allows."""

    path: int = _NO_LIMIT
    own: int = _NO_LIMIT


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """What the router knows at one moment. Sizes are container MTUs, so headers are already subtracted."""

    #: What the default route allows.
    uplink: int
    has_ipv6: bool
    #: The MTU that new containers have got so far; 0 if there is no bridge yet.
    current: int
    #: The largest MTU of running containers; 0 if there are none.
    containers: int
    #: Whether the MTU of running containers can be changed.
    has_mtu_keeper: bool
    #: The other hosts in the mesh. Go routers announce nothing.
    hosts: Mapping[PeerName, Announcement | None]
    #: The hosts that own addresses, and are therefore expected back.
    owners: Collection[PeerName]
    #: What the route to each neighbour allows.
    paths: Mapping[PeerName, int]


class MtuAgreement:
    """Derives the MTU from observations. The attributes are valid after the first `update`."""

    def __init__(
        self, explicit: int | None, stored: Mapping[PeerName, HostLimits], *, is_limited: bool = False
    ) -> None:
        """explicit: WEAVE_MTU. stored: the previous run's `list_limiting`. is_limited: `--only-networks`."""
        self._is_limited = is_limited
        self.limit = self.mtu = _NO_LIMIT
        #: The MTU that the hosts would use if this host's containers, and larger ones elsewhere, allowed it.
        self.wanted = _NO_LIMIT
        #: The MTU that other hosts should not fall below yet, for the sake of our containers; or 0.
        self.kept = 0
        self._path_limit = _NO_LIMIT
        self._explicit = explicit
        self._uplink = _NO_LIMIT
        self._hosts = dict(stored)
        self._absent_since: dict[PeerName, float] = {}
        #: The higher limit that is waiting for RISE_DELAY_S, and when it appeared.
        self._higher: int | None = None
        self._higher_since = 0.0

    @property
    def is_rising(self) -> bool:
        """Whether the paths should be probed, and `update` be called again soon."""
        return self._higher is not None

    def update(self, seen: Observation, now: float) -> None:
        self._uplink = max(seen.uplink, MIN_IPV6_MTU)
        self._record_hosts(seen)
        self._forget_departed(seen, now)
        if self._explicit is None:
            self._approach(self._find_path_limit(seen), now)
            self._choose(seen)
        else:
            self.limit = self.mtu = self.wanted = self._explicit
        if self._explicit is None and not seen.has_mtu_keeper:
            # Also without containers: one may start before we hear of a lower limit.
            self.kept = max(seen.containers, min(self.wanted, self.mtu))
        else:
            self.kept = seen.containers if seen.containers > max(seen.current, self.mtu) else 0

    def list_keepers(self, seen: Observation) -> dict[PeerName, int]:
        """The other hosts whose running containers have more than the wanted MTU, with the largest."""
        return {
            name: host.kept
            for name, host in seen.hosts.items()
            if host is not None and host.kept > max(self.wanted, host.mtu if host.is_explicit else 0)
        }

    def list_limiting(self) -> dict[PeerName, HostLimits]:
        """The hosts that allow less than our default route."""
        return {name: host for name, host in self._hosts.items() if min(host) < self._uplink}

    def list_narrow_paths(self) -> dict[PeerName, int]:
        """The paths that allow less than the MTU. With WEAVE_MTU, the operator wants that size on all."""
        if self._explicit is not None:
            return {}
        return {name: max(host.path, _MIN_MTU) for name, host in self._hosts.items() if host.path < self.mtu}

    def find_cause(self) -> PeerName | None:
        """The host for which the MTU is lower than our default route allows."""
        if self._explicit is not None or self.wanted >= self._uplink:
            return None
        limiting = self.list_limiting()
        # Other hosts announce the same limit for their paths to it, so our own path is the better evidence.
        return min(limiting, key=lambda name: (min(limiting[name]), limiting[name].path), default=None)

    def _find_path_limit(self, seen: Observation) -> int:
        narrowest = min((seen.uplink, *(host.path for host in self._hosts.values())))
        unannounced = (host.own for name, host in self._hosts.items() if seen.hosts.get(name) is None)
        # IPv6 and QUIC need this much, so a narrower path must not affect the other paths.
        return min((max(narrowest, MIN_IPV6_MTU), *unannounced))

    def _choose(self, seen: Observation) -> None:
        """Follow the lowest limit, unless new containers would then differ from running ones."""
        announcements = list(filter(None, seen.hosts.values()))
        needs_ipv6 = seen.has_ipv6 or any(host.has_ipv6 for host in announcements)
        minimum = MIN_IPV6_MTU if needs_ipv6 or self._is_limited else _MIN_MTU
        self.limit = self._path_limit
        self.wanted = max(min((self.limit, *(host.limit for host in announcements))), minimum)
        fixed = 0 if seen.has_mtu_keeper else seen.containers
        # Smaller containers do not delay a rise: their Docker network may ask for their MTU.
        if fixed and fixed == seen.current:
            self.limit = min(self.limit, fixed)
        # Falling before another host can would move our traffic with it to sleeve.
        shared = (min(kept, seen.current) for kept in self.list_keepers(seen).values())
        held = (mtu for mtu in (fixed, *shared) if mtu <= self._uplink)
        self.mtu = max(min(self.wanted, self.limit), minimum, *held)

    def _record_hosts(self, seen: Observation) -> None:
        for name, announcement in seen.hosts.items():
            known = self._hosts.get(name, HostLimits())
            own = known.own if announcement is None else announcement.limit
            self._hosts[name] = HostLimits(path=seen.paths.get(name, known.path), own=own)

    def _forget_departed(self, seen: Observation, now: float) -> None:
        absent = (name for name in self._hosts if name not in seen.hosts)
        self._absent_since = {name: self._absent_since.get(name, now) for name in absent}
        for name, since in self._absent_since.items():
            if name not in seen.owners and now - since >= DEPARTURE_S:
                del self._hosts[name]

    def _approach(self, limit: int, now: float) -> None:
        """Lower the limit at once, or raise it after a delay."""
        if limit > self._path_limit and limit != self._higher:
            self._higher = limit
            self._higher_since = now
        elif limit <= self._path_limit or now - self._higher_since >= RISE_DELAY_S:
            self._path_limit = limit
            self._higher = None


def encode_limits(hosts: Mapping[PeerName, HostLimits]) -> str:
    rows = {
        format_peer_name(name): {"path": host.path, "own": host.own} for name, host in sorted(hosts.items())
    }
    return json.dumps(rows)


def decode_limits(text: str) -> dict[PeerName, HostLimits]:
    """Read what `encode_limits` wrote. Damaged text gives no limits, as the hosts announce them again."""
    try:
        return {
            parse_peer_name(name): HostLimits(path=int(host["path"]), own=int(host["own"]))
            for name, host in json.loads(text).items()
        }
    except (ValueError, TypeError, KeyError, AttributeError, UsageError):
        return {}
