"""A host announces the address of a container that is about to start."""

from __future__ import annotations

import pytest

from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.host.devices.arp import announce_endpoint
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.net.addresses import parse_address

MAC = "02:00:00:00:00:07"
OLD_MAC = "02:00:00:00:00:01"
ADDRESS = "10.32.0.7"


@pytest.fixture
def host(underlay: Underlay) -> Host:
    """A host whose bridge has learned MAC on an uplink."""
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge("7a:00:00:00:00:01", 1450))
    host.run("ip link add uplink type veth peer name far")
    host.run("ip link set uplink master weave up")
    host.run("ip link set far up")
    host.run(f"bridge fdb replace {MAC} dev uplink master dynamic")
    return host


def test_announcement_updates_containers_host_and_bridge(host: Host) -> None:
    container = host.container()
    in_container = host.underlay.run_in
    in_container(container, f"ip neigh replace {ADDRESS} lladdr {OLD_MAC} dev eth0 nud stale")
    host.run(f"ip neigh replace {ADDRESS} lladdr {OLD_MAC} dev weave nud stale")
    host.run(f"ip neigh replace 10.32.0.8 lladdr {OLD_MAC} dev weave nud stale")

    call_in(
        host.namespace,
        lambda: announce_endpoint(
            MAC, [parse_address(ADDRESS)], bridge="weave", uplinks=["far", "uplink", "absent"]
        ),
    )

    assert MAC in in_container(container, f"ip neigh show {ADDRESS}")
    assert OLD_MAC not in host.run(f"ip neigh show {ADDRESS}")
    assert OLD_MAC in host.run("ip neigh show 10.32.0.8")
    assert MAC not in host.run("bridge fdb show br weave")
