"""Translates the networks of a Compose project into shared networks, and creates them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from ipaddress import IPv4Network, IPv6Network, ip_network
from itertools import pairwise
from typing import Final, NamedTuple

from weave_cli.base.constants import MESH_NETWORK, MTU_OPTION, SHARED_LABEL
from weave_cli.base.errors import WeaveError
from weave_cli.base.escaping import quote_argument
from weave_cli.base.settings import Settings
from weave_cli.cli.commands import network_actions, network_hosts
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.remote import run_remotely_as_json
from weave_cli.cli.place.compose import Config, ProjectError, list_services
from weave_cli.engine.api_types import NetworkRow
from weave_cli.engine.docker_network import list_subnets
from weave_cli.local.router_call import call_router
from weave_cli.net.network_definition import Definition
from weave_cli.net.only_networks import NETWORK_NAME, format_option
from weave_cli.net.reserved_networks import check_new_name

_ISOLATED_DRIVERS: Final = ("bridge", "overlay")
#: A weave network behaves like a bridge with these options.
_DEFAULT_OPTIONS: Final = {
    "com.docker.network.bridge.enable_icc": "true",
    "com.docker.network.bridge.enable_ip_masquerade": "true",
    "com.docker.network.bridge.host_binding_ipv4": "0.0.0.0",
}


class Network(NamedTuple):
    """A network of the project that is to span hosts."""

    key: str
    name: str
    config: Config
    """Its settings in the project."""

    @property
    def is_selected(self) -> bool:
        """Whether the user's own override has chosen it."""
        return bool(self.config.get("external")) and self.config["name"] == self.name

    def list_pools(self, setting: str) -> tuple[str, ...]:
        return tuple(
            pool[setting] for pool in self.config.get("ipam", {}).get("config", ()) if setting in pool
        )


def derive_name(project: str, key: str) -> str:
    return project if key == "default" else f"{project}-{key}"


def list_networks(
    config: Config, base: Config, shared: Mapping[str, Definition], *, is_copy: bool
) -> Iterator[Network]:
    """Yield the project's own networks, with the names that they get in the mesh.

    base: the project without its override. is_copy: the override is from a project with another name.
    """
    for key, network in config["networks"].items():
        name, derived = network["name"], derive_name(config["name"], key)
        if not network.get("external"):
            is_named = name != f"{config['name']}_{key}" and _is_usable(name)
            keeps_name = is_named or _find_mention(config, name, "network") is not None
            # Another name would cut the hosts off from each other until the last one is placed again.
            yield Network(key, name if keeps_name and derived not in shared else derived, network)
        elif not base["networks"].get(key, network).get("external") and name in shared:
            yield Network(key, derived if is_copy else name, network)


def select_shared(config: Config, networks: Iterable[Network], here: Set[str]) -> Iterator[Network]:
    """Leave out the networks that weave cannot replace. Raises ProjectError if one must span hosts."""
    for network in networks:
        former = network.config["name"]
        if former != network.name and not network.config.get("external"):
            if user := _find_mention(config, former, "network"):
                raise ProjectError(
                    f"a setting of service {user} names network {former}, which is now {network.name}",
                    hint=f"Write {network.name} in that setting. Or stop the project on all hosts, run"
                    f" 'weave network rm {network.name}', and place it again.",
                )
        if network.is_selected or not (settings := list(_list_unsupported(network, config))):
            yield network
        elif network.config.get("driver", "bridge") in _ISOLATED_DRIVERS:
            members = {
                name
                for name, each in list_services(config).items()
                if network.key in each.get("networks", ())
            }
            if members & here and members - here:
                listed = ", ".join(settings)
                raise ProjectError(
                    f"a weave network cannot have these settings of network {network.key}: {listed}",
                    hint="Remove them, or place all services of that network on one host.",
                )


def _is_usable(name: str) -> bool:
    return name != MESH_NETWORK and NETWORK_NAME.fullmatch(name) is not None


def _find_mention(config: Config, word: str, context: str = "") -> str | None:
    """Return a service that has both texts in a setting, as in `--providers.docker.network=front`."""
    pattern = re.compile(rf"(?<![\w.-]){re.escape(word)}(?![\w-]|\.\w|/\d)")
    for name, service in list_services(config).items():
        settings = _list_settings(service)
        if any(context in f"{key} {value}".lower() and pattern.search(value) for key, value in settings):
            return name
    return None


def _list_settings(value: object, key: str = "") -> Iterator[tuple[str, str]]:
    """Yield each text with its key. An argument has the one before it as its key."""
    if isinstance(value, dict):
        for name, item in value.items():
            if name != "networks":
                yield from _list_settings(item, name)
    elif isinstance(value, list):
        for previous, item in pairwise([key, *value]):
            yield from _list_settings(item, previous if isinstance(previous, str) else key)
    elif isinstance(value, str):
        yield key, value


def check_networks(
    networks: Sequence[Network],
    shared: Mapping[str, Definition],
    local: Sequence[NetworkRow],
    listed: Sequence[str],
) -> None:
    """Raise UsageError unless all networks can be used. local: Docker's. listed: by `--only-networks`."""
    for network in networks:
        if network.name not in shared:
            check_new_name(network.name)
        if not _is_usable(network.name):
            raise ProjectError(f"a shared network cannot be named {network.name}", hint="Rename the project.")
        if network.name in shared and (setting := _find_difference(network, shared[network.name])):
            raise ProjectError(
                f"the shared network {network.name} differs from the project's network in {setting}",
                hint="Make the project's file match it. Or stop its containers on all hosts, remove it with"
                f" 'weave network rm {network.name}', and run this command again.",
            )
        for row in local:
            if (row.get("Labels") or {}).get(SHARED_LABEL) != network.name and _is_in_the_way(row, network):
                raise ProjectError(
                    f"the local network {row['Name']} has the name or subnet that {network.name} needs",
                    hint="If it is this project's, run 'docker compose stop', and remove it with"
                    f" 'docker network rm {quote_argument(row['Name'])}'.",
                )
    if listed and (missing := [network.name for network in networks if network.name not in listed]):
        raise ProjectError(
            f"this host's --only-networks does not list {', '.join(missing)}",
            hint=f"To let the other hosts reach the project, run 'weave relaunch"
            f" {format_option([*listed, *missing])}', and then this command again.",
        )


def _list_unsupported(network: Network, project: Config) -> Iterator[str]:
    config = network.config
    if config.get("driver", "bridge") not in _ISOLATED_DRIVERS:
        yield f"driver {config['driver']}"
    if config.get("enable_ipv4") is False:
        yield "enable_ipv4"
    for option, value in config.get("driver_opts", {}).items():
        if option != MTU_OPTION and _DEFAULT_OPTIONS.get(option) != value:
            yield option
    yield from (
        f"ipam {key}"
        for key, value in config.get("ipam", {}).items()
        if key != "config" and value != "default"
    )
    if network.list_pools("aux_addresses"):
        yield "aux_addresses"
    # Containers reach the host and the outside through docker_gwbridge, so nothing answers at this address.
    for gateway in network.list_pools("gateway"):
        if user := _find_mention(project, gateway):
            yield f"gateway {gateway}, which service {user} uses"
    subnets = network.list_pools("subnet")
    if len(subnets) > len({":" in subnet for subnet in subnets}):
        yield "several subnets of one address family"


def _find_difference(network: Network, definition: Definition) -> str | None:
    """Only restrictions of a network that the project already uses are known to be intended."""
    is_internal = bool(network.config.get("internal"))
    if is_internal != definition.is_internal and (is_internal or not network.is_selected):
        return "'internal'"
    if definition.isolates_containers and not network.is_selected:
        return "--isolate-containers"
    if network.config.get("enable_ipv6") and not definition.subnet6:
        return "IPv6"
    existing = {ip_network(subnet) for subnet in (definition.subnet, definition.subnet6) if subnet}
    return "its subnet" if not (network.is_selected or existing.issuperset(_parse_subnets(network))) else None


def _is_in_the_way(row: NetworkRow, network: Network) -> bool:
    # The automatic network covers the whole address range, and may overlap with others.
    subnets = () if row["Name"] == MESH_NETWORK or network.is_selected else list_subnets(row)
    overlaps = (
        own.overlaps(ip_network(subnet, strict=False))
        for own in _parse_subnets(network)
        for subnet in subnets
    )
    return row["Name"] == network.name or any(overlaps)


def _parse_subnets(network: Network) -> list[IPv4Network | IPv6Network]:
    try:
        return [ip_network(subnet, strict=False) for subnet in network.list_pools("subnet")]
    except ValueError as error:
        raise ProjectError(f"invalid subnet of network {network.key}: {error}") from None


def read_shared(settings: Settings) -> dict[str, Definition]:
    return {entry.name: entry.definition for entry in call_router(lambda api: api.list_networks(), settings)}


def provide(network: Network, settings: Settings, *, exists: bool) -> None:
    """Create the network on all hosts, or wait until this host has it."""
    try:
        _provide(network, settings, exists=exists)
    except WeaveError:
        if exists or network.name not in read_shared(settings):
            raise
        _provide(network, settings, exists=True)  # another host has placed the project at the same time


def _provide(network: Network, settings: Settings, *, exists: bool) -> None:
    subnets, ranges = network.list_pools("subnet"), network.list_pools("ip_range")
    options = tuple(f"{k}={v}" for k, v in network.config.get("driver_opts", {}).items() if k == MTU_OPTION)
    has_ipv6, is_internal = (bool(network.config.get(key)) for key in ("enable_ipv6", "internal"))
    if runs_remotely(Needs.HOST, settings):  # for a member of the group docker
        given = {"--subnet": subnets, "--ip-range": ranges, "--opt": options}
        flags = [f"{flag}={value}" for flag, values in given.items() for value in values]
        flags += ["--ipv6"] * has_ipv6 + ["--internal"] * is_internal
        arguments = ["wait"] if exists else ["create", *flags]
        run_remotely_as_json(settings, Needs.HOST, ["network", *arguments, network.name])
    elif exists:
        network_hosts.wait(name=network.name)
    else:
        network_actions.create(
            name=network.name,
            subnet=subnets,
            ip_range=ranges,
            ipv6=has_ipv6,
            internal=is_internal,
            isolate_containers=False,
            opt=options,
        )


def remove_shared(name: str, settings: Settings) -> None:
    if runs_remotely(Needs.HOST, settings):
        run_remotely_as_json(settings, Needs.HOST, ["network", "rm", name])
    else:
        network_actions.remove(name=name)
