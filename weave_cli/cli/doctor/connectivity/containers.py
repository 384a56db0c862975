"""Two containers on the network for the duration of a test."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from weave_cli.attach.container import AttachOptions, attach
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.base.interrupts import uninterruptible
from weave_cli.base.names import TEST_LABEL
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.own_containers import remove_container
from weave_cli.deploy.plugin_sockets import is_plugin_listening
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker, docker_errors, list_container_rows
from weave_cli.host.netlink.netns import read_guest_addresses
from weave_cli.net.addresses import FromSubnet, format_address, is_ipv6


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeContainer:
    """A running container; addresses: on our network, one for each family that it has."""

    pid: int
    addresses: tuple[str, ...]
    fqdn: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerPair:
    """problem: why they were attached, instead of being on a network of the plugin; else empty."""

    first: ProbeContainer
    second: ProbeContainer
    problem: str


@contextmanager
def two_containers(
    client: Docker, settings: Settings, reporter: Reporter, *, image: str, domain: str, dns: str | None
) -> Iterator[ContainerPair]:
    """Removed afterwards. If the plugin does not work, the containers are attached instead."""
    run = uuid.uuid4().hex[:6]

    def start(end: str, network: str | None) -> ProbeContainer:
        name = f"weave-test-{run}-{end}"
        fqdn = f"{name}.{domain}" if domain else ""
        reporter.progress(f"starting container {name}")
        # Docker's DNS server answers for host names on its own networks, so weaveDNS would never be asked for
        # such a name. It knows these containers by container name there, and attached ones by host name.
        hostname = name if network else fqdn.rstrip(".") or name
        with docker_errors(f"start container {name}"):
            # An interrupted request would create the container after our clean-up.
            with uninterruptible():
                container_id = client.api.create_container(
                    image,
                    command=["python", "-c", "import signal; signal.pause()"],
                    name=name,
                    hostname=hostname,
                    labels={TEST_LABEL: run},
                    environment={"WEAVE_CIDR": "none"},
                    host_config=client.api.create_host_config(
                        network_mode=network or "default", dns=[dns] if dns else None, cap_drop=["ALL"]
                    ),
                )["Id"]
            client.api.start(container_id)
        if network is None:
            attach(client, settings, container_id, (FromSubnet(None),), AttachOptions(), reporter)
        found = lookup.get_running(client, container_id)
        addresses = read_guest_addresses(found.pid)
        if not addresses:
            raise HostError(f"container {name} got no address on the network")
        firsts = {type(cidr): format_address(cidr.address) for cidr in reversed(addresses)}
        return ProbeContainer(pid=found.pid, addresses=tuple(sorted(firsts.values(), key=is_ipv6)), fqdn=fqdn)

    try:
        network, problem = _find_network(client)
        if network is not None:
            try:
                pair = start("a", network), start("b", network)
            except WeaveError as caught:
                network, problem = None, caught.message
                remove_test_containers(client)
        if network is None:
            pair = start("c", None), start("d", None)
        yield ContainerPair(first=pair[0], second=pair[1], problem=problem)
    finally:
        with uninterruptible():
            remove_test_containers(client)


def remove_test_containers(client: Docker) -> list[str]:
    """Remove all of them, also those of other runs, and return their names."""
    rows = list_container_rows(client, all=True, filters={"label": TEST_LABEL})
    for row in rows:
        remove_container(client, row["Id"])
    return [str(row["Names"][0]).removeprefix("/") for row in rows if row["Names"]]


def _find_network(client: Docker) -> tuple[str | None, str]:
    """A network of the plugin, or why none can be used."""
    if not is_plugin_listening():
        return None, "the plugin does not answer Docker"
    found = networks.list_our_networks(client)
    return (found[0].name, "") if found else (None, "Docker has no network of the plugin")
