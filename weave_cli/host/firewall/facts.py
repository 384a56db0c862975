"""What the firewall rules depend on: the router's settings, and the state of the host."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from weave_cli.base.constants import DOCKER_BRIDGE, HTTP_ADDRESS, MESH_PORT
from weave_cli.net.addresses import Cidr, Cidr6


class Exposure(NamedTuple):
    """An address of the host itself on the network (`weave expose`).

    `masquerades` means that traffic between its subnet and others appears to come from this host.
    `allow_from` has the subnets, of both families, whose machines may reach the subnet through this host.
    """

    cidr: Cidr
    masquerades: bool = True
    allow_from: tuple[Cidr, ...] = ()

    @property
    def subnet(self) -> Cidr:
        return self.cidr.subnet

    @property
    def host(self) -> Cidr:
        return type(self.cidr)(self.cidr.address, self.cidr.BITS)


class IsolatedExposure(NamedTuple):
    """An address of the host on an isolated network, and the subnets that it routes into that network."""

    device: str
    cidr: Cidr
    allow_from: tuple[Cidr, ...]

    @property
    def host(self) -> Cidr:
        return type(self.cidr)(self.cidr.address, self.cidr.BITS)


class DnsRedirection(NamedTuple):
    """Where weaveDNS listens, and where its clients may send their queries instead."""

    address: str
    former_addresses: tuple[str, ...] = ()
    spare_addresses: tuple[str, ...] = ()
    """The addresses at which it listens on SPARE_DNS_PORT instead of port 53."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallFacts:
    """The inputs of the ruleset. `control_address` is the HTTP API's `address:port`."""

    mesh_port: int = MESH_PORT
    mesh_address: str | None = None
    """The value of `--host`; None for all addresses."""
    docker_bridge: str = DOCKER_BRIDGE
    control_address: str = HTTP_ADDRESS
    exposures: tuple[Exposure, ...] = ()
    isolated_exposures: tuple[IsolatedExposure, ...] = ()
    network_subnets: tuple[Cidr, ...] = ()
    """The subnets of the networks from `weave network create`."""
    routed: tuple[Cidr, ...] = ()
    """The destinations of the operator's routes that overlap with `list_overlay_subnets`."""
    has_attached_bridge: bool = False
    """Whether `weave attach-bridge` has connected another one. Traffic into ours is then not translated."""
    has_br_netfilter: bool = True
    """Whether that module is loaded, so that iptables may also see frames between bridge ports."""
    filters_bridges: bool = True
    """Whether iptables does see them on all bridges, in the address family of the rules."""
    guards_gateway: bool = False
    """Whether iptables may drop all packets that it sees between two containers on docker_gwbridge."""
    has_mangle: bool = True
    """Whether iptables can use that table. It cannot if nft has created one of the same name."""
    has_reject: bool = True
    """Whether the kernel has the target REJECT, which Docker does not need."""
    docker_bridges: tuple[str, ...] = ()
    """The current bridges of all Docker networks."""
    foreign_bridges: tuple[str, ...] = ()
    """Other devices whose names start with `br-`, such as `br-lan`."""
    dns_listen_address: str = ""
    """The address of Docker's bridge, where weaveDNS serves containers and this host."""
    dns_address: str = ""
    """Where weaveDNS listens, if it has moved from another address."""
    former_dns_addresses: tuple[str, ...] = ()
    """Previous addresses of weaveDNS, which containers may still use."""
    uses_spare_dns_port: bool = False
    """Whether weaveDNS listens on SPARE_DNS_PORT, which then needs the same filters as port 53."""
    spare_dns_addresses: tuple[str, ...] = ()
    """The addresses whose queries are redirected to that port."""
    clear_sources: tuple[Cidr, ...] | None = None
    """With a password, the subnets that may send unencrypted frames. None if there is no password."""
    peer_sources: tuple[Cidr, ...] = ()
    """Without a password, the only subnets that may send to the UDP ports. Empty before the first launch."""
    sleeve_senders: tuple[tuple[str, int], ...] = ()
    """The exceptions to `peer_sources`: IP addresses, each with a UDP port, that may send to sleeve."""

    def list_overlay_subnets(self, *, ipv6: bool) -> list[Cidr]:
        """Return the subnets whose packets must not leave by the default route."""
        subnets = (*self.network_subnets, *(exposure.subnet for exposure in self.exposures))
        return [subnet for subnet in subnets if isinstance(subnet, Cidr6) == ipv6]
