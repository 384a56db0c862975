"""What runs on a host, and how that differs from a configuration. No I/O; see observation.py."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import DEFAULT_RANGE
from weave_cli.base.fixes import Fix, Safe, paste
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.config.values import DOCKER_ARGS, Values, list_changed
from weave_cli.deploy.systemd.service_units import ROUTER_UNIT
from weave_cli.engine.container_values import STOPPED_STATUSES, OurContainer
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipv6 import derive_subnet6, parse_subnet6

#: Added to the name of a daemon's new container until the old one is removed.
STAGED_SUFFIX: Final = "-staged"
PASSWORD: Final = "--password"


@dataclass(frozen=True, kw_only=True)
class Instance:
    """A container or service of a daemon, and what it was created with."""

    process: OurContainer
    values: Values = field(default_factory=dict)
    """In the form of `select_applied`."""
    password: bytes | None = field(default=None, repr=False)
    is_outdated: bool = False

    @property
    def is_running(self) -> bool:
        return self.process.is_running

    @property
    def is_stopped(self) -> bool:
        """False also while it is paused or in a restart loop."""
        return self.process.status in STOPPED_STATUSES

    def list_differences(self, component: Component, config: HostConfig) -> list[str]:
        """Return the flags and variables in which it differs from the configuration."""
        wanted = select_applied(component, config, is_service=self.process.is_service)
        names = list_changed(self.values, wanted)
        if component == "router" and self.password != config.password:
            names.append(PASSWORD)
        return names


def select_applied(component: Component, config: HostConfig, *, is_service: bool) -> dict[str, Any]:
    """Return the values that affect a daemon. Docker arguments may hold secrets, so they become a digest."""
    values = dict(config.values(component))
    if (arguments := values.pop(DOCKER_ARGS[component], None)) and not is_service:
        values[DOCKER_ARGS[component]] = sha256(ascii(arguments).encode()).hexdigest()[:12]
    if component == "proxy" and (mtu := config.get("router", flags.MTU)):
        values.setdefault("--mtu", mtu)  # the router may have it from its inviter
    return values


class ManagedInstance(NamedTuple):
    """Docker's managed plugin for swarms."""

    values: Values
    is_enabled: bool
    is_outdated: bool = False


class NetworkSpec(NamedTuple):
    """The settings of the plugin's default network. Docker cannot change them in an existing network."""

    subnet: str
    subnet6: str
    has_multicast_route: bool


class DefaultNetwork(NamedTuple):
    """A Docker network that the plugin created, with the names of its containers."""

    id: str
    spec: NetworkSpec
    running: tuple[str, ...] = ()
    stopped: tuple[str, ...] = ()
    pinned: tuple[str, ...] = ()
    """Containers that refer to the network by its ID, and would not start on a new one."""

    @property
    def is_used(self) -> bool:
        return bool(self.running or self.stopped or self.pinned)

    def describe_difference(self, wanted: NetworkSpec) -> str:
        subnet, subnet6, has_route = self.spec
        if subnet != wanted.subnet:
            return f"has the subnet {subnet} instead of {wanted.subnet}"
        if subnet6 and subnet6 != wanted.subnet6:
            return f"has the IPv6 subnet {subnet6} instead of {wanted.subnet6 or 'none'}"
        return (
            "has no IPv6"
            if subnet6 != wanted.subnet6
            else f"has {'a' if has_route else 'no'} multicast route"
        )

    def is_blocked(self, wanted: NetworkSpec) -> bool:
        """Whether containers prevent recreating it. Stopped ones are moved if the subnet stays the same."""
        return bool(self.running or self.pinned) if self.spec.subnet == wanted.subnet else self.is_used


def describe_network(config: HostConfig) -> NetworkSpec | None:
    """Return the default network that a configuration asks for; None if there is none."""
    router = config.values("router")
    address_range = flags.IPALLOC_RANGE.read(router, DEFAULT_RANGE)
    if not (address_range and config.network_name and "router" in config.daemons):
        return None
    subnet = parse_cidr(flags.IPALLOC_DEFAULT_SUBNET.get(router) or address_range)
    subnet6 = None
    if flags.IPV6_SUBNET in router:
        subnet6 = parse_subnet6(router[flags.IPV6_SUBNET])
    elif flags.IPV6.get(router):
        subnet6 = derive_subnet6(subnet)
    return NetworkSpec(str(subnet), str(subnet6 or ""), not config.get("plugin", flags.NO_MULTICAST_ROUTE))


@dataclass(frozen=True, kw_only=True)
class HostState:
    """The stored configuration, and everything that was created from it."""

    config: HostConfig
    names: Mapping[Component, str]
    """The names of the daemons' containers."""
    containers: Mapping[Component, Instance] = field(default_factory=dict)
    staged: Mapping[Component, Instance] = field(default_factory=dict)
    foreign: Mapping[Component, OurContainer] = field(default_factory=dict)
    """Containers that have one of our names, but that weave did not create."""
    services: Mapping[Component, Instance] = field(default_factory=dict)
    """Those that are running or enabled."""
    units: Mapping[str, str] = field(default_factory=dict)
    """The text of each installed unit."""
    service_password: bytes | None = field(default=None, repr=False)
    managed: ManagedInstance | None = None
    networks: Mapping[str, DefaultNetwork] = field(default_factory=dict)
    resumers: tuple[str, ...] = ()
    has_image: bool = True
    """Whether Docker has a current image of this build."""
    outdated_images: tuple[str, ...] = ()
    has_router_state: bool = False
    """Whether the state's volume, copy or directory exists."""
    has_wait_volume: bool = False
    has_bridge: bool = False
    missing_files: tuple[str, ...] = ()
    """The files of the launch that the host has lost while router or plugin kept running."""

    @property
    def has_units(self) -> bool:
        """Whether router and plugin are services. This also decides where their state is."""
        return ROUTER_UNIT in self.units

    def list_instances(self, component: Component) -> list[Instance]:
        groups = (self.services, self.containers, self.staged)
        return [group[component] for group in groups if component in group]

    def find_running(self, component: Component) -> Instance | None:
        return next((instance for instance in self.list_instances(component) if instance.is_running), None)


class Pending(NamedTuple):
    """A part of the stored configuration that is not in effect."""

    message: str
    fix: Fix = paste(Safe.RELAUNCH)
    missing: Component | None = None
    """The daemon, if the cause is that it is not running."""


def list_pending(state: HostState) -> Iterator[Pending]:
    """Compare a host with its stored configuration. Nothing is pending while weave is stopped."""
    config = state.config
    if state.find_running("router") is None:
        return
    for component in COMPONENTS:
        instance = state.find_running(component)
        if instance is None:
            if config.should_run(component):
                yield Pending(f"the {component} is configured, but is not running", missing=component)
        elif component in config.disabled:
            yield Pending(f"the {component} is turned off, but is still running")
        elif names := instance.list_differences(component, config):
            yield Pending(f"the {component} differs from the stored configuration in {', '.join(names)}")
    if state.managed and (names := list_changed(state.managed.values, config.values("swarm-plugin"))):
        yield Pending(f"the swarm plugin differs from the stored configuration in {', '.join(names)}")
