"""Detects that this host is behind NAT, and finds the peers that are behind the same one."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.host_port import host_of, join_host_port
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.host.system.own_addresses import find_default_source, is_own_address, list_external_ipv4
from weave_cli.router.mesh.dialling.candidates import Candidate, Candidates
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.whereabouts import MAX_ADDRESSES, NatHost, Whereabouts, is_remote_ipv4
from weave_cli.router_api.report.mesh import NatPeer


class NatDetector:
    """Compares this host's addresses with those at which its neighbours see it."""

    def __init__(self, node: MeshNode, channel: Whereabouts, options: RouterOptions) -> None:
        self._node = node
        self._channel = channel
        self._options = options
        #: Our IP address as a neighbour sees it, and whether that neighbour dialled it.
        self._seen: set[tuple[str, bool]] = set()
        self._public: frozenset[str] = frozenset()
        self._own: tuple[str, ...] = ()

    def update(self) -> None:
        """Check again whether this host is behind NAT. Call this after the topology has changed."""
        us = self._node.local_peer
        seen = {
            (host_of(link.address), link.outbound)
            for peer in self._node.peers()
            if peer.name in us.linked
            for link in peer.links
            if link.remote == us.name
        }
        if seen == self._seen:
            return
        self._seen = seen
        public = frozenset(ip for ip, _ in seen if is_remote_ipv4(ip) and not is_own_address(ip))
        own = self._list_own() if public or self._public else ()
        if not public and own == self._own:  # the NAT is still there while the uplink is down
            return
        self._public = public
        self._own = own
        # A host that is only ever dialled at its public address is as reachable as any other.
        sources = tuple(sorted(ip for ip in public if (ip, False) in seen))[:MAX_ADDRESSES]
        self._channel.announce(self._options.port, sources, own if self._options.discovery else ())

    def list_candidates(self) -> Candidates:
        """The own addresses of the peers that share a public address with us."""
        addresses: dict[str, Candidate] = {}
        deferred = set(self._public)
        hosts = dict(self._list_hosts())
        hosts.pop(self._node.local_peer.name, None)
        for name, host in hosts.items():
            if self._options.discovery and not self._public.isdisjoint(host.public):
                ips = [ip for ip in host.own if ip not in self._own]
                candidate = Candidate(name, self._node.uid_of(name))
                addresses |= {join_host_port(ip, host.port): candidate for ip in ips}
                deferred.update(ips[1:])
        return Candidates(addresses=addresses, behind_nat=frozenset(hosts), deferred=frozenset(deferred))

    def report(self) -> list[NatPeer]:
        return [
            {"Name": format_peer_name(name), "Public": [*host.public], "Own": [*host.own]}
            for name, host in self._list_hosts()
        ]

    def _list_hosts(self) -> Iterator[tuple[PeerName, NatHost]]:
        for name, uid in sorted(self._node.map_uids().items()):
            if host := self._channel.find(uid):
                yield name, host

    def _list_own(self) -> tuple[str, ...]:
        """List the addresses at which this host listens.

        IPv4 only, because one IPv6 connection lowers the MTU of the whole mesh.
        """
        host = self._options.host
        default = find_default_source(ipv6=False)
        ips = list_external_ipv4() if host is None or host in ("0.0.0.0", "::") else [host]
        return tuple(sorted(filter(is_remote_ipv4, ips), key=lambda ip: ip != default))[:MAX_ADDRESSES]
