"""Explains, for launch and doctor, which settings docker_gwbridge lacks, who is affected, and the fix."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, MTU_OPTION
from weave_cli.base.docker_service import RESTART_COST, find_docker_service
from weave_cli.base.fixes import Fix, advise, decide
from weave_cli.engine import gateway_network, lookup, networks
from weave_cli.engine.api_types import ContainerDetails, NetworkDetails
from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.engine.gateway_settings import (
    BINDING_OPTION,
    ICC_OPTION,
    Creator,
    Difference,
    HostSettings,
    choose_options,
    find_creator,
    format_creation,
    is_isolated_by_weave,
    list_differences,
    parse_mtu,
    read_options,
)
from weave_cli.engine.restarts.reconnection import prepare_reconnect
from weave_cli.engine.restarts.restart_advice import advise_on_change, advise_on_waiting

_SWARM_TASK_LABEL: Final = "com.docker.swarm.task.id"
#: Networks of these drivers have their own way out, or none.
_DRIVERS_WITHOUT_GATEWAY: Final = ("bridge", "macvlan", "ipvlan", "host", "null")
_ALL_ADDRESSES: Final = ("0.0.0.0", "::")
_POOL_OPTIONS: Final = {"Subnet": "--subnet", "IPRange": "--ip-range", "Gateway": "--gateway"}


class GatewayAdvice(NamedTuple):
    message: str
    why: str
    fix: Fix
    is_harmful: bool
    """Running containers are more exposed than on an ordinary bridge, or lose large packets."""


def find_advice(client: Docker, bridge: NetworkDetails, settings: HostSettings) -> GatewayAdvice | None:
    """None if the bridge follows the settings, or will be replaced before the next container joins it."""
    differences = list_differences(bridge, settings)
    if _hinders_swarm(client, bridge):
        differences.append(Difference(ICC_OPTION, "true", "false"))
    if not differences or gateway_network.is_replaceable(client, bridge):
        return None
    endpoints = bridge.get("Containers") or {}
    rows = [row for row in lookup.list_container_rows(client, all=True) if row["Id"] in endpoints]
    inspected = lookup.inspect_rows(client, rows)
    members = sorted(inspected.details, key=_name)
    by_option = {difference.option: difference for difference in differences}
    binding = by_option.get(BINDING_OPTION)
    mtu = by_option.get(MTU_OPTION)
    ports = {_name(member): list(_list_ports(member, binding)) for member in members}

    effects = []
    is_exposed = binding is not None and binding.wanted not in _ALL_ADDRESSES and any(ports.values())
    if binding:
        effects.append(f"ports without an address are published on {binding.actual}, not {binding.wanted}")
    is_too_large = mtu is not None and parse_mtu(mtu.actual) > parse_mtu(mtu.wanted)
    if is_too_large:
        effects.append("large downloads can hang")
    if ICC_OPTION in by_option:
        effects.append(
            "the swarm's containers are isolated from each other only by weave,"
            " and containers cannot reach the swarm's published ports on this host"
        )
    # Unless Docker is configured for a lower MTU, its other bridges have the same problem.
    loses_packets = is_too_large and bool(rows) and _has_mtu_setting(client, settings)

    message = f"{DOCKER_GATEWAY_BRIDGE} lacks {', '.join(map(_describe, differences))}"
    if members:
        listed = (f"{name} ({', '.join(own)})" if own else name for name, own in ports.items())
        message += f"; this affects {', '.join(listed)}"
    return GatewayAdvice(
        message,
        why="; ".join(effects) or "outbound traffic and published ports differ from those on other bridges",
        fix=advise_on_waiting(inspected.busy)
        if inspected.busy
        else _describe_fix(client, bridge, members, settings),
        is_harmful=is_exposed or loses_packets,
    )


def _hinders_swarm(client: Docker, bridge: NetworkDetails) -> bool:
    """Whether the host has joined a swarm since the bridge was created."""
    return is_isolated_by_weave(bridge) and read_engine_facts(client).is_in_swarm


def _name(container: ContainerDetails) -> str:
    return str(container["Name"]).removeprefix("/")


def _describe(difference: Difference) -> str:
    return f"the setting {difference.option.rpartition('.')[2]}={difference.wanted or 'none'}"


def _has_mtu_setting(client: Docker, settings: HostSettings) -> bool:
    """Whether Docker has a default MTU for new bridges, or one for docker0 that fits the uplink."""
    docker0 = lookup.inspect_network(client, "bridge")
    docker0_mtu = parse_mtu(read_options(docker0).get(MTU_OPTION, "") if docker0 else "")
    return MTU_OPTION in settings.defaults or docker0_mtu <= settings.uplink_mtu


def _list_ports(container: ContainerDetails, binding: Difference | None) -> Iterator[str]:
    """Yield the published ports. If the default address differs, only those that were given no address."""
    requested = container["HostConfig"].get("PortBindings") or {}
    for port, published in sorted((container["NetworkSettings"].get("Ports") or {}).items()):
        numbers = {entry["HostPort"] for entry in published or ()}
        if binding:
            on_default = {entry["HostPort"] for entry in published or () if entry["HostIp"] == binding.actual}
            explicit = {entry["HostPort"] for entry in requested.get(port) or () if entry.get("HostIp")}
            numbers = on_default - explicit
        yield from (f"{number}/{port.partition('/')[2]}" for number in sorted(numbers))


def _describe_fix(
    client: Docker, bridge: NetworkDetails, members: Sequence[ContainerDetails], settings: HostSettings
) -> Fix:
    """Take all containers off the bridge, recreate it, and bring them back."""
    tasks = [member for member in members if _SWARM_TASK_LABEL in (member["Config"].get("Labels") or {})]
    if tasks:  # the swarm would replace them as soon as they stop
        cost = "This moves the swarm's tasks off this host, until you make it active again"
        drain = decide(cost, "docker node update --availability drain NODE", when="On a manager")
        return drain + advise("then run 'weave doctor' again")
    ingress = _list_ingress(client, bridge)
    steps = [f"docker network disconnect -f {DOCKER_GATEWAY_BRIDGE} {name}" for name in ingress]
    by_weave = is_isolated_by_weave(bridge) and not _hinders_swarm(client, bridge)
    creation = _describe_creation(bridge, settings, by_weave=by_weave)
    steps.append(f"docker network rm {DOCKER_GATEWAY_BRIDGE} && {creation}")
    cost = f"This recreates {DOCKER_GATEWAY_BRIDGE}"
    if ingress:  # only a restart connects the swarm's routing mesh again
        steps += [find_docker_service().restart, "weave relaunch"]
        cost += f". {RESTART_COST}"
    return advise_on_vacating(client, bridge, "; ".join(steps), cost=cost)


def _list_ingress(client: Docker, bridge: NetworkDetails) -> list[str]:
    """Return the names of the endpoints of the swarm's routing mesh."""
    endpoints = (bridge.get("Containers") or {}) if read_engine_facts(client).is_in_swarm else {}
    return [entry["Name"] for key, entry in endpoints.items() if key.endswith("-sbox")]


def advise_on_vacating(client: Docker, bridge: NetworkDetails, change: str, *, cost: str) -> Fix:
    """Take all containers off the bridge, run `change`, and bring them back."""
    endpoints = bridge.get("Containers") or {}
    rows = [row for row in lookup.list_container_rows(client, all=True) if row["Id"] in endpoints]
    inspected = lookup.inspect_rows(client, rows)
    if inspected.busy:
        return advise_on_waiting(inspected.busy)
    members = sorted(inspected.details, key=_name)
    direct = dict(_list_direct_members(client, bridge, members))
    disconnects = (f"docker network disconnect {DOCKER_GATEWAY_BRIDGE} {name}" for name in direct)
    indirect = [
        row["Name"]
        for row in lookup.list_network_rows(client)
        if row["Driver"] not in _DRIVERS_WITHOUT_GATEWAY and not row["Internal"]
    ]
    change = "; ".join([*disconnects, change, *direct.values()])
    return advise_on_change(client, [*map(_name, members)], change, cost=cost, networks=indirect)


def _list_direct_members(
    client: Docker, bridge: NetworkDetails, members: Sequence[ContainerDetails]
) -> Iterator[tuple[str, str]]:
    """Yield the containers that refer to the bridge even when stopped, each with its connect command."""
    for member in members:
        if endpoint := prepare_reconnect(client, member["Id"], DOCKER_GATEWAY_BRIDGE):
            yield endpoint.name, endpoint.connect_command(DOCKER_GATEWAY_BRIDGE)
    for name in networks.list_stopped(client, bridge):
        yield name, f"docker network connect {DOCKER_GATEWAY_BRIDGE} {name}"


def _describe_creation(bridge: NetworkDetails, settings: HostSettings, *, by_weave: bool) -> str:
    """Return the command for a bridge with the same subnets. Docker adds its default options."""
    options = choose_options(settings, by_weave=by_weave)
    labels = None
    if find_creator(bridge) is Creator.OPERATOR:
        outdated = {difference.option for difference in list_differences(bridge, settings)}
        options |= {key: value for key, value in read_options(bridge).items() if key not in outdated}
        labels = bridge.get("Labels") or {}
    switches = {"--ipv6": bridge["EnableIPv6"], "--internal": bridge["Internal"]}
    arguments = [flag for flag, is_on in switches.items() if is_on]
    for pool in gateway_network.list_pools(bridge, with_ipv6=True):
        # Older engines show an IPv6 gateway with its prefix length.
        values = {**pool, "Gateway": (pool.get("Gateway") or "").partition("/")[0]}
        arguments += (f"{flag}={values[key]}" for key, flag in _POOL_OPTIONS.items() if values.get(key))
    return format_creation(arguments, options, labels)
