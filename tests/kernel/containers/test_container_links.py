"""Addresses of containers, read without entering their namespaces."""

from __future__ import annotations

from tests.kernel.harness.namespaces import Underlay, call_in
from weave_cli.host.devices.container_links import (
    ContainerLink,
    is_index_present,
    list_container_links,
    read_container_addresses,
)


def test_links_lead_to_the_addresses_of_containers(underlay: Underlay) -> None:
    host = underlay.host()
    inner = underlay.namespace("inner")
    host.run(f"ip link add outside type veth peer name inside netns {inner}")
    underlay.run_in(inner, "ip addr add 172.19.0.2/16 dev inside")
    underlay.run_in(inner, "ip addr add 10.32.0.1/12 dev inside")

    def read_links() -> tuple[list[ContainerLink], dict[int, list[str]]]:
        links = list_container_links()
        inside = read_container_addresses(links[0].namespace)
        return links, {index: sorted(map(str, cidrs)) for index, cidrs in inside.items()}

    links, addresses = call_in(host.namespace, read_links)
    assert addresses[links[0].inner_index] == ["10.32.0.1/12", "172.19.0.2/16"]
    assert call_in(host.namespace, lambda: is_index_present(links[0].index))
    host.run("ip link del outside")
    assert not call_in(host.namespace, lambda: is_index_present(links[0].index))
    assert links[0] not in call_in(host.namespace, list_container_links)
