"""The tunnel's routing rules, and its routes for narrow paths. A veth pair stands in for WireGuard."""

import json

from tests.kernel.harness.namespaces import call_in, udp_socket
from weave_cli.host.devices import wireguard
from weave_cli.host.devices.tunnel_routes import set_tunnel_routes
from weave_cli.host.devices.wireguard import TUNNEL_TABLE
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.links import get_link


def test_routes_are_added_changed_and_removed_but_the_default_route_stays(underlay):
    host = underlay.host()
    host.run("ip link add tunnel up type veth peer name far")
    host.run(f"ip route add default dev tunnel table {TUNNEL_TABLE}")
    for mtus in ({"192.0.2.1": 1220, "192.0.2.2": 1300}, {"192.0.2.2": 1250}, {}):
        call_in(host.namespace, lambda mtus=mtus: set_tunnel_routes(get_link("tunnel").index, mtus))
        routes = json.loads(host.run(f"ip -j route show table {TUNNEL_TABLE}"))
        seen = {route["dst"]: route.get("metrics", [{}])[0].get("mtu") for route in routes}
        assert seen == {"default": None, **mtus}


def test_the_default_route_is_restored_beside_a_narrow_path_and_removed_without_its_rule(underlay):
    host = underlay.host()
    host.run("ip link add tunnel up type veth peer name far")
    host.run("ip address add 192.0.2.9/32 dev tunnel")
    index = call_in(host.namespace, lambda: get_link("tunnel").index)
    settings = wireguard.TunnelSettings(address="192.0.2.9", udp_port=6784)
    before = host.run("ip -4 route show table all")

    def repair():
        call_iproute(lambda netlink: wireguard._ensure_routes(netlink, index, settings))
        set_tunnel_routes(index, {"192.0.2.1": 1220})
        return host.run(f"ip route show table {TUNNEL_TABLE}")

    routes = call_in(host.namespace, repair)
    host.run(f"ip route del default dev tunnel table {TUNNEL_TABLE}")
    assert call_in(host.namespace, repair) == routes

    host.run(f"ip rule del table {TUNNEL_TABLE}")
    call_in(host.namespace, wireguard.remove_tunnel)
    assert host.run("ip -4 route show table all") == before


def test_trusted_subnets_send_nothing_but_vxlan_into_the_tunnel(underlay):
    host, neighbour = underlay.host(), underlay.host()
    host.run(f"ip link add lan up type veth peer name lan netns {neighbour.namespace}")
    neighbour.run("ip link set lan up")
    for number, machine in enumerate((host, neighbour), 1):
        machine.run(f"ip address add 192.0.2.{number}/24 dev lan")
    host.run("ip route replace default via 192.0.2.2")
    host.run("ip link add tunnel up type veth peer name far")
    host.run("ip address add 240.0.0.1/32 dev tunnel")
    index = call_in(host.namespace, lambda: get_link("tunnel").index)
    before = host.run("ip rule")

    def ensure(**changes):
        settings = wireguard.TunnelSettings(address="240.0.0.1", udp_port=6785, **changes)

        def repair():
            call_iproute(lambda netlink: wireguard._ensure_routes(netlink, index, settings))

        call_in(host.namespace, repair)
        return host.run("ip rule")

    def list_tunnelled():
        flows = ("udp dport 6784", "udp dport 7001", "udp dport 53", "tcp dport 6784")
        return [flow for flow in flows if "tunnel" in host.run(f"ip route get 240.0.0.2 ipproto {flow}")]

    exclusive = ensure()
    # The rule that 0.10.1 leaves.
    host.run(f"ip rule add to 240.0.0.0/4 iif lo table {TUNNEL_TABLE} priority 6784 protocol kernel")
    trusting = ensure(is_exclusive=False)
    with udp_socket(host.namespace) as sender, udp_socket(neighbour.namespace, port=9) as receiver:
        sender.sendto(b"wake up", ("255.255.255.255", 9))
        assert receiver.recv(100) == b"wake up"
    assert list_tunnelled() == ["udp dport 6784"]
    assert ensure(is_exclusive=False) == trusting

    ensure(is_exclusive=False, vxlan_port=7001)
    assert list_tunnelled() == ["udp dport 7001"]
    assert ensure() == exclusive
    assert ensure(is_exclusive=False) == trusting
    call_in(host.namespace, wireguard.remove_tunnel)
    assert host.run("ip rule") == before
