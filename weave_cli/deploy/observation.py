"""Reads the state of a host: containers, units and Docker networks. Changes nothing."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace

from weave_cli.base.constants import MULTICAST_OPTION, OPTIONS_LABEL, PASSWORD_FILE
from weave_cli.base.errors import RouterError, StoreError
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig, read_config
from weave_cli.deploy.config.launch_options import COMPONENTS, Component, container_name
from weave_cli.deploy.config.lost_options import has_password, parse_command, parse_managed
from weave_cli.deploy.config.values import Values, expand_values
from weave_cli.deploy.container_copies import read_file
from weave_cli.deploy.host_state import (
    STAGED_SUFFIX,
    DefaultNetwork,
    HostState,
    Instance,
    ManagedInstance,
    NetworkSpec,
    select_applied,
)
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import COMPUTED_NAMES, read_given
from weave_cli.engine import lookup
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import OurContainer, read_row_name
from weave_cli.engine.network_references import find_network_id
from weave_cli.engine.networks import find_our_network
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient


def read_stored_settings(settings: Settings) -> Settings:
    """Return the settings with the router's stored variables, such as its name, unless they are given."""
    with suppress(StoreError):  # a damaged file must not prevent a stop
        values = (read_config() or HostConfig()).values("router")
        stored = {name: value for name, value in values.items() if not name.startswith("-")}
        return settings.with_launch_variables({**stored, **settings.launch_variables})
    return settings


def find_component(client: Docker, name: str) -> OurContainer | None:
    """Return the named container or its service. Raises NameInUseError if it is not ours."""
    daemon = services.find_service(name) or lookup.find_our_container(client, name)
    if daemon is not None and not daemon.is_ours:
        raise describe_foreign(daemon)
    return daemon


def describe_foreign(container: OurContainer) -> own_containers.NameInUseError:
    return own_containers.NameInUseError(
        f"container {container.name} was not created by weave (image {container.image})",
        hint=f"Rename it: docker rename {container.name} {container.name}-old",
    )


def observe_processes(
    client: Docker, settings: Settings, config: HostConfig, components: Collection[Component] = COMPONENTS
) -> HostState:
    """Find the containers and services, which is all that stop and reset need.

    Raises HostError for services in a helper container.
    """
    names = {component: container_name(component, settings) for component in COMPONENTS}
    containers: dict[Component, Instance] = {}
    staged: dict[Component, Instance] = {}
    foreign = {}
    enabled = {}
    for component in components:
        if service := services.find_service(names[component]):
            enabled[component] = Instance(process=service)
        for group, suffix in ((staged, STAGED_SUFFIX), (containers, "")):
            container = lookup.find_our_container(client, names[component] + suffix)
            if container is not None and container.is_ours:
                group[component] = Instance(process=container)
            elif container is not None:
                foreign[component] = container
    return HostState(
        config=config, names=names, containers=containers, staged=staged, foreign=foreign, services=enabled
    )


def observe_daemons(
    client: Docker, settings: Settings, config: HostConfig, components: Collection[Component] = COMPONENTS
) -> HostState:
    """Also read the daemons' options."""
    units = services.read_units()
    password = services.read_password()

    def add_options(component: Component, instance: Instance) -> Instance:
        process = instance.process
        if process.is_service:
            values = _read_unit_values(component, process, units.get(process.id, ""), config)
            secret = (password or b"") if has_password(process.command) else None
            instance = Instance(process=process, values=values, password=secret)
        else:
            instance = _read_container(client, component, process, config)
        return _add_shared_range(instance, settings, config) if component == "router" else instance

    state = map_instances(observe_processes(client, settings, config, components), add_options)
    managed = None
    if plugin := find_ours(client):
        managed = ManagedInstance(parse_managed(plugin), plugin.is_enabled)
    return replace(state, units=units, service_password=password, managed=managed)


def map_instances(state: HostState, change: Callable[[Component, Instance], Instance]) -> HostState:
    return replace(
        state,
        containers={name: change(name, instance) for name, instance in state.containers.items()},
        staged={name: change(name, instance) for name, instance in state.staged.items()},
        services={name: change(name, instance) for name, instance in state.services.items()},
    )


def _read_container(
    client: Docker, component: Component, container: OurContainer, config: HostConfig
) -> Instance:
    # Releases before 0.5.0 set no label. Their containers are outdated, so a relaunch replaces them anyway.
    label = container.labels.get(OPTIONS_LABEL)
    values = json.loads(label) if label else select_applied(component, config, is_service=False)
    password = None
    if has_password(container.command):
        password = read_file(client, container.id, PASSWORD_FILE).removesuffix(b"\n")
    return Instance(process=container, values=values, password=password)


def _read_unit_values(component: Component, service: OurContainer, text: str, config: HostConfig) -> Values:
    """Read the values from the unit's command, because a unit can be edited."""
    try:
        if (given := read_given(text)) is None:
            return select_applied(component, config, is_service=True)
        parsed, _ = parse_command(component, service.command)
    except ValueError:
        return {"ExecStart": "invalid"}  # differs from every configuration
    return {name: value for name, value in parsed.items() if name not in COMPUTED_NAMES} | given


def _add_shared_range(router: Instance, settings: Settings, config: HostConfig) -> Instance:
    """Add the range that a router without --ipalloc-range has kept, and that its launch then stored."""
    stored = config.get("router", flags.IPALLOC_RANGE)
    if stored and {"--ipalloc-range", "--ipalloc-default-subnet"}.isdisjoint(router.values):
        with suppress(RouterError):
            address = expand_values(router.values, settings)[1].http_address
            api = RouterClient(address, timeout_s=CHANGE_TIMEOUT_S)
            if str(api.default_subnet()) == stored:
                return replace(router, values={**router.values, "--ipalloc-range": stored})
    return router


def read_default_networks(
    client: Docker, *, except_spec: NetworkSpec | None = None
) -> dict[str, DefaultNetwork]:
    """Return the networks that the plugin has created for --mesh-network-name, by name.

    except_spec: leave these out, because reading a network lists all containers of the host.
    """
    networks = {}
    for row in list_driver_networks(client):
        spec = NetworkSpec(row.subnet, row.subnet6, MULTICAST_OPTION in row.options)
        if not row.is_our_default or spec == except_spec:
            continue
        if network := find_our_network(client, row.id):
            networks[row.name] = DefaultNetwork(
                id=row.id,
                spec=spec,
                running=tuple(sorted(container.name for container in network.attached)),
                stopped=network.stopped,
                pinned=_list_pinned(client, row.name, row.id),
            )
    return networks


def _list_pinned(client: Docker, name: str, network_id: str) -> tuple[str, ...]:
    rows = lookup.list_container_rows(client, all=True)
    modes = {read_row_name(row): (row.get("HostConfig") or {}).get("NetworkMode") for row in rows}
    names = {row["Id"]: row["Name"] for row in lookup.list_network_rows(client)}
    references = {key: mode for key, mode in modes.items() if mode and mode != name}
    return tuple(
        sorted(key for key, mode in references.items() if find_network_id(mode, names) == network_id)
    )
