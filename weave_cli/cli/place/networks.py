"""Translates the networks of a Compose project into shared networks, and creates them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

from weave_cli.base.escaping import quote_argument
from weave_cli.base.names import MESH_NETWORK, MTU_OPTION, SHARED_LABEL
from weave_cli.base.settings import Settings
from weave_cli.cli.commands import network_actions, network_hosts
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.remote import run_remotely_as_json
from weave_cli.cli.place.compose import Config
from weave_cli.cli.place.project import RECORD, Project, ProjectError
from weave_cli.engine.api_types import NetworkRow
from weave_cli.engine.docker_network import list_subnets
from weave_cli.net.network_definition import Definition
from weave_cli.net.only_networks import NETWORK_NAME, format_option
from weave_cli.net.reserved_networks import check_not_reserved

#: The guard is an external network that does not exist. Compose's error shows its name.
GUARD_PREFIX: Final = "needs-"
#: With this in the override, a renamed or copied project finds no network, and so cannot join the original.
PROJECT_VARIABLE: Final = "${COMPOSE_PROJECT_NAME:?}"


class Network(NamedTuple):
    """A network of the project that is to span hosts."""

    key: str
    name: str
    config: Config
    """Its settings in the project."""

    @property
    def is_new(self) -> bool:
        """Whether the project has not been on it yet."""
        return not self.config.get("external") or self.config["name"] != self.name

    def list_pools(self, setting: str) -> tuple[str, ...]:
        return tuple(
            pool[setting] for pool in self.config.get("ipam", {}).get("config", ()) if setting in pool
        )


def derive_name(project: str, key: str) -> str:
    return project if key == "default" else f"{project}-{key}"


def is_guarded(config: Config) -> bool:
    return config["name"].startswith(GUARD_PREFIX) and ".override." in config["name"]


def list_networks(project: Project, shared: Mapping[str, Definition]) -> Iterator[Network]:
    """Yield the project's own networks. One that a hand-written override has shared keeps its name."""
    is_copy = project.override.document.read(RECORD, "project") not in (None, project.name)
    for key, config in project.config["networks"].items():
        base = project.base["networks"].get(key)
        is_placed = str(project.override.document.read("networks", key, "name")).startswith(PROJECT_VARIABLE)
        if is_placed or is_guarded(config) or not config.get("external"):
            yield Network(key, derive_name(project.name, key), config)
        elif base and (is_guarded(base) or not base.get("external")) and config["name"] in shared:
            yield Network(key, derive_name(project.name, key) if is_copy else config["name"], config)


def check_networks(
    networks: Sequence[Network],
    shared: Mapping[str, Definition],
    local: Sequence[NetworkRow],
    listed: Sequence[str],
) -> None:
    """Raise UsageError unless all networks can be used. local: Docker's. listed: by `--only-networks`."""
    for network in networks:
        check_not_reserved(network.name)
        if network.name == MESH_NETWORK or not NETWORK_NAME.fullmatch(network.name):
            raise ProjectError(f"a shared network cannot be named {network.name}", hint="Rename the project.")
        if network.is_new and (settings := list(_list_unsupported(network))):
            raise ProjectError(
                f"a weave network cannot have these settings of network {network.key}: {', '.join(settings)}",
                hint="Remove them, or create that network yourself and declare it external.",
            )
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


def _list_unsupported(network: Network) -> Iterator[str]:
    config = network.config
    if config.get("driver", "bridge") not in ("bridge", "overlay"):
        yield f"driver {config['driver']}"
    if config.get("enable_ipv4") is False:
        yield "enable_ipv4"
    yield from (option for option in config.get("driver_opts", ()) if option != MTU_OPTION)
    yield from (
        f"ipam {key}"
        for key, value in config.get("ipam", {}).items()
        if key != "config" and value != "default"
    )
    yield from (setting for setting in ("gateway", "aux_addresses") if network.list_pools(setting))
    subnets = network.list_pools("subnet")
    if len(subnets) > len({":" in subnet for subnet in subnets}):
        yield "several subnets of one address family"


def _find_difference(network: Network, definition: Definition) -> str | None:
    """Only restrictions of a network that the project already uses are known to be intended."""
    is_internal = bool(network.config.get("internal"))
    if is_internal != definition.is_internal and (is_internal or network.is_new):
        return "'internal'"
    if definition.isolates_containers and network.is_new:
        return "--isolate-containers"
    if network.config.get("enable_ipv6") and not definition.subnet6:
        return "IPv6"
    existing = {ip_network(subnet) for subnet in (definition.subnet, definition.subnet6) if subnet}
    return "its subnet" if network.is_new and not existing.issuperset(_parse_subnets(network)) else None


def _is_in_the_way(row: NetworkRow, network: Network) -> bool:
    # The automatic network covers the whole address range, and may overlap with others.
    subnets = () if row["Name"] == MESH_NETWORK or not network.is_new else list_subnets(row)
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


def provide(network: Network, settings: Settings, *, exists: bool) -> None:
    """Create the network on all hosts, or wait until this host has it."""
    subnets, ranges = network.list_pools("subnet"), network.list_pools("ip_range")
    options = tuple(f"{key}={value}" for key, value in network.config.get("driver_opts", {}).items())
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
