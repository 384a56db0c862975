"""What doctor has read and probed of this host's firewall. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.constants import DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.base.fixes import NO_FIX, Fix
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeProbe, Port, PortProbe

UNKNOWN_PEER: Final = "ADDRESS"


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallState:
    """The rules and probe results of one address family."""

    backend: str
    """The program that weave's rules are created with."""
    docker_backends: tuple[str, ...]
    """The backends in which Docker has rules; empty if it does not use iptables."""
    repairs: tuple[str, ...]
    """What differs from weave's rules, as lines for `iptables-restore`."""
    listing: tuple[str, ...]
    """The filter table, as `iptables -S` prints it."""
    ports: tuple[Port, ...]
    """The mesh ports, as (protocol, number)."""
    router_runs: bool
    has_bridge: bool
    resume: Fix = NO_FIX
    """How to start the router."""
    bridge_probe: BridgeProbe | None = None
    """The result of probing the bridge; None if there is no bridge."""
    port_probe: PortProbe | None = None
    """The result of probing the mesh ports; None without a route to other hosts, or after `probe_error`."""
    probe_error: str = ""
    zones: Mapping[str, str] = field(default_factory=dict)
    """The firewalld zones of the devices on which firewalld has blocked a probe."""
    admits_neighbours: bool = False
    """No peer is known, and the ports are closed to the internet but open to this host's private network."""
    only_dials: bool = False
    """Every other host is reached, and none of them has connected to this one."""
    misses_targets: bool = False
    """No host has connected to this one, and each that has a problem was lost at an address that it dials."""
    only_accepts: bool = False
    """No other host is missing, and this one has connected to none of them."""
    tunnel_probe: PortProbe | None = None
    """The probe of VXLAN's port inside the tunnel; None without WireGuard."""
    forward_probe: PortProbe | None = None
    """The probe from a container on the gateway bridge to the internet."""
    forwards_for_docker: bool = False
    """That probe was blocked, but the same one from Docker's default bridge was not."""
    lacks_docker_filter: bool = False
    """Docker has NAT rules in iptables, but its filter rules are gone."""
    dns_probes: tuple[PortProbe, ...] = ()
    """The probes of weaveDNS: from the gateway bridge, then from one that Compose may have created."""
    dns_bridges: tuple[str, ...] = (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)
    """The bridges on which DNS queries from containers arrive. A name may end with the wildcard `+`."""
    is_default_dns: bool = False
    """Docker gives weaveDNS to all containers."""
    docker_bridges: tuple[str, ...] = (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)
    docker_firewall: str = ""
    """Docker's firewall-backend. Asked only if it has an nftables table, and empty if unknown."""
    nftables_bridges: tuple[str, ...] = ()
    """The bridges in Docker's own nftables table, which it has with firewall-backend=nftables."""
    ipv6: FirewallState | None = None
    """The state for IPv6, if the host has an IPv6 route."""
    is_used: bool = True
    """Peers use this address family, or are expected to while none is known."""
    peers: tuple[str, ...] = ()
    """The known addresses of other hosts in this family."""
    is_encrypted: bool = False
    """False also if that is unknown."""
    trusted: Mapping[Port, tuple[str, ...]] = field(default_factory=dict)
    """The port that an encrypted mesh uses without encryption, with its subnets in this family."""
    drops_bridged_ipv6: bool = False
    """Containers have IPv6 addresses, and firewalld drops their packets."""
    save_problem: str | None = None
    """Why the host's `iptables-save` misreads weave's rules."""
    lan_bridges: tuple[str, ...] = ()
    """Docker's bridges that also lead to other machines."""
    omitted_suffix: str = ""
    """What this host's names for the iptables programs lack, such as `-nft`."""

    @property
    def is_ipv6(self) -> bool:
        return self.backend.startswith("ip6")

    @property
    def blocked(self) -> tuple[BlockedPort, ...]:
        return () if self.port_probe is None else self.port_probe.blocked

    @property
    def peer(self) -> str:
        """The address that the ports were probed from; empty if they were not."""
        return "" if self.port_probe is None else self.port_probe.other

    @property
    def uses_ufw(self) -> bool:
        """`ufw disable` leaves some of ufw's chains, but empties them."""
        return f"-A {self.ufw}-before-input -j {self.ufw}-user-input" in self.listing

    @property
    def ufw(self) -> str:
        """The prefix of ufw's chains."""
        return "ufw6" if self.is_ipv6 else "ufw"

    def list_sources(self, port: Port) -> tuple[str, ...]:
        """Whom a fix may admit to a mesh port; empty for any machine, which only encryption makes safe."""
        if self.is_encrypted and port not in self.trusted:
            return ()
        return self.trusted.get(port) or self.peers or (UNKNOWN_PEER,)
