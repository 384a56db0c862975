"""Creates and replaces docker_gwbridge, which carries outbound traffic and published ports of containers."""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final, cast

from docker.types import IPAMConfig, IPAMPool

from weave_cli import __version__
from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, LABEL
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import is_older
from weave_cli.engine import lookup, networks
from weave_cli.engine.api_types import NetworkDetails, NetworkRow, Pool
from weave_cli.engine.connection.client import Docker, docker_errors, read_engine_facts
from weave_cli.engine.connection.sdk import send_request
from weave_cli.engine.container_values import read_labels
from weave_cli.engine.gateway_settings import (
    IPV6_OPTION,
    Creator,
    HostSettings,
    choose_options,
    find_creator,
    is_isolated_by_weave,
    list_differences,
    read_options,
)

#: Unique local (RFC 4193), and masqueraded, so all hosts can share it. Docker before 27 does not pick one.
SUBNET6: Final = "fd77:6561:7665:6777::/64"
#: The API version of Docker 24, which introduced `default-network-opts`.
_DEFAULTS_SINCE: Final = "1.43"
_PROBE_PREFIX: Final = "weave-probe-"
#: A younger probe may belong to another process that still runs.
_PROBE_MAX_AGE: Final = timedelta(minutes=1)


def inspect_gateway(client: Docker) -> NetworkDetails | None:
    return lookup.inspect_network(client, DOCKER_GATEWAY_BRIDGE)


def read_bridge_defaults(client: Docker) -> dict[str, str]:
    """Return the `default-network-opts` for bridges with which the engine runs. Raises DockerError.

    The API does not report them, and daemon.json may have changed since Docker started. So this reads them
    from a temporary configuration-only network, which has no device, subnet or firewall rule.
    """
    if is_older(client.api_version, _DEFAULTS_SINCE):
        return {}
    remove_probes(client, older_than=_PROBE_MAX_AGE)
    name = f"{_PROBE_PREFIX}{secrets.token_hex(4)}"
    body = {"Name": name, "Driver": "bridge", "ConfigOnly": True, "Labels": {LABEL: __version__}}
    try:
        with docker_errors("read Docker's default network options"):
            send_request(client.api, "POST", "/networks/create", json=body)
            probe = cast("NetworkDetails", client.api.inspect_network(name))
    finally:
        networks.remove_network(client, name, name=name)
    return read_options(probe) | ({IPV6_OPTION: "true"} if probe.get("EnableIPv6") else {})


def remove_probes(client: Docker, *, older_than: timedelta) -> None:
    """Remove the networks that `read_bridge_defaults` has left behind because its process ended."""
    for row in lookup.list_network_rows(client):
        is_probe = (
            row["Name"].startswith(_PROBE_PREFIX) and row.get("ConfigOnly") and LABEL in read_labels(row)
        )
        if is_probe and datetime.now(UTC) - datetime.fromisoformat(row["Created"]) >= older_than:
            networks.remove_network(client, row["Id"], name=row["Name"])


def list_pools(bridge: NetworkRow | None, *, with_ipv6: bool) -> list[Pool]:
    """Return the IPAM pools of an inspected bridge."""
    pools = (bridge.get("IPAM", {}).get("Config") or ()) if bridge else ()
    return [pool for pool in pools if with_ipv6 or ":" not in pool["Subnet"]]


def has_our_ipv6(bridge: NetworkDetails) -> bool:
    return any(pool.get("Subnet") == SUBNET6 for pool in list_pools(bridge, with_ipv6=True))


def create_gateway(
    client: Docker,
    settings: HostSettings,
    pools: Sequence[Pool | IPAMPool],
    *,
    with_ipv6: bool,
    by_weave: bool,
) -> None:
    """Create weave's own bridge. pools: for IPv4; without any, Docker chooses. by_weave: who isolates it."""
    options = choose_options(settings, by_weave=by_weave)
    _create(client, pools, options, {LABEL: __version__}, with_ipv6=with_ipv6)


def recreate_gateway(client: Docker, settings: HostSettings, old: NetworkDetails, *, with_ipv6: bool) -> None:
    """Create weave's own bridge with the IPv4 subnet and the kind of isolation of a removed one."""
    pools = list_pools(old, with_ipv6=False)
    create_gateway(client, settings, pools, with_ipv6=with_ipv6, by_weave=is_isolated_by_weave(old))


def copy_gateway(client: Docker, old: NetworkDetails, labels: Mapping[str, str], *, with_ipv6: bool) -> None:
    """Create a bridge with the IPv4 subnet, the options and the foreign labels of a removed one."""
    foreign = {key: value for key, value in (old.get("Labels") or {}).items() if not key.startswith(LABEL)}
    _create(
        client,
        list_pools(old, with_ipv6=False),
        read_options(old),
        {**foreign, **labels},
        with_ipv6=with_ipv6,
        is_internal=bool(old.get("Internal")),
    )


def _create(
    client: Docker,
    pools: Sequence[Pool | IPAMPool],
    options: dict[str, str],
    labels: dict[str, str],
    *,
    with_ipv6: bool,
    is_internal: bool = False,
) -> None:
    configs = cast("list[IPAMPool]", list(pools))  # both are dictionaries with the same keys
    with docker_errors(f"create network {DOCKER_GATEWAY_BRIDGE}"):
        client.api.create_network(
            DOCKER_GATEWAY_BRIDGE,
            driver="bridge",
            ipam=IPAMConfig(pool_configs=[*configs, IPAMPool(subnet=SUBNET6)] if with_ipv6 else configs),
            enable_ipv6=with_ipv6,  # the SDK omits False, so the engine's default applies
            internal=is_internal,
            options=options,
            labels=labels,
            check_duplicate=True,
        )


def is_replaceable(client: Docker, bridge: NetworkDetails) -> bool:
    """Whether the bridge belongs to neither the operator nor a swarm, and no container needs it."""
    return (
        find_creator(bridge) is not Creator.OPERATOR
        and not bridge.get("Containers")
        and not networks.list_stopped(client, bridge)
        and not read_engine_facts(client).is_in_swarm
    )


def replace_if_outdated(client: Docker, bridge: NetworkDetails, settings: HostSettings) -> bool:
    """Replace the bridge if that is needed and allowed, and return whether it was. Raises DockerError.

    Docker refuses the removal if a container has joined the bridge in the meantime.
    """
    if not list_differences(bridge, settings) or not is_replaceable(client, bridge):
        return False
    networks.remove_network(client, bridge["Id"], name=DOCKER_GATEWAY_BRIDGE)
    try:
        recreate_gateway(client, settings, bridge, with_ipv6=has_our_ipv6(bridge))
    except DockerError:
        if inspect_gateway(client) is None:  # otherwise the plugin and a command did this at once
            raise
    return True
