"""A network as Docker has it or is asked to create it, and its form in Docker's API. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from docker.types import IPAMConfig, IPAMPool

from weave_cli import __version__
from weave_cli.base.constants import ISOLATED_OPTION, LABEL, MESH_DRIVER
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.container_isolation import ISOLATE_CONTAINERS, isolates_containers
from weave_cli.net.ip_ranges import find_ip_range

if TYPE_CHECKING:
    from weave_cli.engine.api_types import NetworkRow


@dataclass(frozen=True, kw_only=True)
class DockerNetwork:
    name: str
    driver: str
    subnet: str
    """The first IPv4 subnet in CIDR notation; empty if there is none."""
    subnet6: str = ""
    is_internal: bool = False
    options: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    # These are empty until Docker has created it.
    id: str = ""
    address_driver: str = ""
    scope: str = ""

    @property
    def is_our_default(self) -> bool:
        """Whether weave created it for --mesh-network-name. Every release has set this label."""
        return self.driver == MESH_DRIVER and LABEL in self.labels


def decode_network(row: NetworkRow) -> DockerNetwork:
    """Read a row of Docker's network list."""
    subnets = list_subnets(row)
    return DockerNetwork(
        name=row["Name"],
        driver=row["Driver"],
        subnet=next((subnet for subnet in subnets if not is_ipv6(subnet)), ""),
        subnet6=next(filter(is_ipv6, subnets), ""),
        is_internal=bool(row.get("Internal")),
        options=row.get("Options") or {},
        labels=row.get("Labels") or {},
        id=row["Id"],
        address_driver=row.get("IPAM", {}).get("Driver") or "",
        scope=row.get("Scope") or "",
    )


def list_subnets(row: NetworkRow) -> list[str]:
    """The subnets in a row of the network list."""
    return [pool["Subnet"] for pool in row.get("IPAM", {}).get("Config") or () if pool.get("Subnet")]


def encode_network(network: DockerNetwork) -> dict[str, Any]:
    """The SDK's arguments for creating a network of weave, whose driver also allocates the addresses.

    The subnet is explicit, because newer engines may otherwise ask the plugin for pools forever.
    """
    options = network.options
    ip_ranges = {cidr: find_ip_range(options, cidr) for cidr in (network.subnet, network.subnet6) if cidr}
    pools = [IPAMPool(subnet=cidr, iprange=str(part) if part else None) for cidr, part in ip_ranges.items()]
    ipam_options = {ISOLATED_OPTION: ISOLATE_CONTAINERS} if isolates_containers(options) else None
    return {
        "driver": network.driver,
        "ipam": IPAMConfig(driver=network.driver, pool_configs=pools, options=ipam_options),
        "options": dict(options),
        "labels": {LABEL: __version__, **network.labels},
        "internal": network.is_internal,
        "enable_ipv6": bool(network.subnet6),  # the SDK omits False, so the engine's default applies
    }
