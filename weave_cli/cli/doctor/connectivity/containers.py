"""Creates the two temporary containers for a test."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from weave_cli.attach.container import AttachOptions, attach
from weave_cli.base.constants import (
    MESH_DRIVER,
    NO_UPDATE_LABELS,
    PLUGIN_DRIVERS,
    SHARED_KEY_OPTION,
    SHARED_LABEL,
    TEST_LABEL,
)
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.own_containers import remove_container
from weave_cli.deploy.plugin_sockets import is_plugin_listening
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, docker_errors
from weave_cli.engine.docker_network import DockerNetwork, decode_network
from weave_cli.host.netlink.netns import read_guest_addresses
from weave_cli.host.network import list_isolated_networks
from weave_cli.net.addresses import FromSubnet, format_address, is_ipv6
from weave_cli.net.container_isolation import isolates_containers


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeContainer:
    """A running container, with one weave address for each address family."""

    pid: int
    addresses: tuple[str, ...]
    fqdn: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerPair:
    """The two containers of a test."""

    first: ProbeContainer
    second: ProbeContainer
    plugin_error: str
    """Why the containers were attached instead of joining a plugin network; empty if they joined one."""
    start: Callable[[str, str], ProbeContainer]
    """Starts another container, given the suffix of its name and its network. It is removed with the pair."""


@contextmanager
def two_containers(
    client: Docker, settings: Settings, reporter: Reporter, *, image: str, domain: str, dns: str | None
) -> Iterator[ContainerPair]:
    """Yield two containers and remove them afterwards. If the plugin does not work, attach them instead."""
    run_id = uuid.uuid4().hex[:6]

    def start(suffix: str, network: str | None) -> ProbeContainer:
        name = f"weave-test-{run_id}-{suffix}"
        fqdn = f"{name}.{domain}" if domain else ""
        reporter.progress(f"starting container {name}")
        # On its own networks, Docker's DNS server resolves hostnames itself and would never query weaveDNS.
        # weaveDNS knows plugin containers by their container name, and attached ones by their hostname.
        hostname = name if network else fqdn.rstrip(".") or name
        with docker_errors(f"start container {name}"):
            host_config = client.api.create_host_config(
                network_mode=network or "default", dns=[dns] if dns else None, cap_drop=["ALL"]
            )
            host_config["LogConfig"] = {"Type": "none"}  # the default driver's collector may be down
            # An interrupted request could create the container after our cleanup.
            with uninterruptible():
                container_id = client.api.create_container(
                    image,
                    command=["python", "-c", "import signal; signal.pause()"],
                    name=name,
                    hostname=hostname,
                    labels={**NO_UPDATE_LABELS, TEST_LABEL: run_id},
                    environment={"WEAVE_CIDR": "none"},
                    host_config=host_config,
                )["Id"]
            client.api.start(container_id)
        if network is None:
            attach(client, settings, container_id, (FromSubnet(None),), AttachOptions(), reporter)
        running = lookup.get_running(client, container_id)
        addresses = read_guest_addresses(running.pid)
        if not addresses:
            raise HostError(f"container {name} got no address on the network")
        first_by_family = {type(cidr): format_address(cidr.address) for cidr in reversed(addresses)}
        return ProbeContainer(
            pid=running.pid, addresses=tuple(sorted(first_by_family.values(), key=is_ipv6)), fqdn=fqdn
        )

    try:
        network, plugin_error = _find_network(client)
        if network is not None:
            try:
                pair = start("a", network), start("b", network)
            except WeaveError as error:
                network = None
                plugin_error = error.message
                remove_test_containers(client)
        if network is None:
            pair = start("c", None), start("d", None)
        yield ContainerPair(first=pair[0], second=pair[1], plugin_error=plugin_error, start=start)
    finally:
        with uninterruptible():
            remove_test_containers(client)


def remove_test_containers(client: Docker) -> list[str]:
    """Remove all test containers, including those of other runs, and return their names."""
    rows = lookup.list_container_rows(client, all=True, filters={"label": TEST_LABEL})
    for row in rows:
        remove_container(client, row["Id"])
    return [str(row["Names"][0]).removeprefix("/") for row in rows if row["Names"]]


def _find_network(client: Docker) -> tuple[str | None, str]:
    """Return a plugin network, or None and why none can be used."""
    if not is_plugin_listening():
        return None, "the plugin does not respond to Docker"
    ours = [
        decode_network(row) for row in lookup.list_network_rows(client) if row["Driver"] in PLUGIN_DRIVERS
    ]
    return (max(ours, key=_rank).name, "") if ours else (None, "Docker has no plugin network")


def _rank(network: DockerNetwork) -> tuple[bool, ...]:
    blocks_probes = network.is_internal or isolates_containers(network.options)
    # The responders of other hosts are in the default subnet of the automatic network.
    return network.is_our_default, network.driver == MESH_DRIVER, not blocks_probes


def choose_shared_networks(client: Docker) -> dict[str, str]:
    """Map the names of the shared networks to test to their keys: those in use here, or else the first.

    Testing them all would create their devices on every host.
    """
    keys = {
        row["Name"]: key
        for row in lookup.list_network_rows(client)
        if SHARED_LABEL in (row.get("Labels") or {})
        and (key := (row.get("Options") or {}).get(SHARED_KEY_OPTION))
    }
    used = {network.key for network, is_used in list_isolated_networks().items() if is_used}
    names = sorted(name for name, key in keys.items() if key in used) or sorted(keys)[:1]
    return {name: keys[name] for name in names}
