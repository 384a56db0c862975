"""Creates Docker's gateway network, `docker_gwbridge`, which Docker otherwise creates on first use."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from docker.types import IPAMConfig, IPAMPool

from weave_cli.base.names import DOCKER_GATEWAY_BRIDGE, LABEL
from weave_cli.engine.client import Docker, docker_errors

#: Docker's own choice for this network.
_DEFAULT: Final[Mapping[str, Any]] = {
    "Options": {
        "com.docker.network.bridge.name": DOCKER_GATEWAY_BRIDGE,
        "com.docker.network.bridge.enable_icc": "false",
        "com.docker.network.bridge.enable_ip_masquerade": "true",
    }
}


def create_gateway_network(
    client: Docker, old: Mapping[str, Any] | None, labels: Mapping[str, str], subnet6: str = ""
) -> None:
    """old: the inspected network that it replaces, whose IPv4 subnet, options and foreign labels stay."""
    model = old or _DEFAULT
    pools = [pool for pool in (model.get("IPAM") or {}).get("Config") or () if "." in pool.get("Subnet", "")]
    kept = {key: value for key, value in (model.get("Labels") or {}).items() if not key.startswith(LABEL)}
    with docker_errors(f"create network {DOCKER_GATEWAY_BRIDGE}"):
        client.api.create_network(
            DOCKER_GATEWAY_BRIDGE,
            driver="bridge",
            ipam=IPAMConfig(pool_configs=[*pools, IPAMPool(subnet=subnet6)] if subnet6 else pools),
            enable_ipv6=bool(subnet6),
            internal=bool(model.get("Internal")),
            options=dict(model.get("Options") or {}),
            labels={**kept, **labels},
            check_duplicate=True,
        )
