"""An exposed network behaves like a routed Docker bridge, among the host's other rules and routes.

client --(MTU 1420)-- host3, a subnet router without SNAT -- host1, exposed -- host2 with the container
"""

from __future__ import annotations

import re
import socket
from contextlib import ExitStack
from functools import partial

import pytest

from tests.advice import decided
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.firewalls import firewalls_on
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import at_once, launch_joined, list_problems
from tests.lab.networks.exposures import FAMILIES, own_address, read_exposure, resolve, run, to
from tests.lab.networks.routed_traffic import ALL, SMALL, Path, echo, open_sockets, ping, transfer

CLIENT = "192.168.77.7"
CLIENTS = {4: "192.168.77.0/24", 6: "fd00:c::/64"}
BRIDGE = {4: "172.30.77.0/24", 6: "fd00:77::/64"}
ON_BRIDGE = {4: "172.30.77.2", 6: "fd00:77::2"}
EXPOSE = f"weave expose --network shop --allow-from {','.join(CLIENTS.values())}"

#: The client's own link has MTU 1500, so its MSS does not hide the narrow route.
ADD_CLIENT = f"""set -e
sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
iptables -w -P FORWARD ACCEPT; ip6tables -w -P FORWARD ACCEPT
ip netns add client; ip link add vpn0 up type veth peer name eth0 netns client
ip addr add 192.168.77.1/24 dev vpn0; ip addr add fd00:c::1/64 dev vpn0 nodad
ip route add {CLIENT} dev vpn0 mtu lock 1420; ip route add fd00:c::7 dev vpn0 mtu lock 1420
ip -n client link set eth0 up
ip -n client addr add {CLIENT}/24 dev eth0; ip -n client addr add fd00:c::7/64 dev eth0 nodad
ip -n client route add default via 192.168.77.1; ip -n client route add default via fd00:c::1"""
#: Engines before 28 ignore the gateway modes, and need the rules.
ADD_BRIDGE = f"""set -e
sysctl -w net.ipv6.conf.all.forwarding=1
docker network create --subnet {BRIDGE[4]} --ipv6 --subnet {BRIDGE[6]} routed \\
    --opt=com.docker.network.bridge.{{name=routed0,gateway_mode_ipv{{4,6}}=nat-unprotected}}
for program in iptables ip6tables; do
    $program -w -A FORWARD -i routed0 -j ACCEPT; $program -w -A FORWARD -o routed0 -j ACCEPT
done"""
#: Like Tailscale, it marks packets and accepts them by that mark.
ADD_VPN_CHAIN = """set -e
iptables -w -N vpn; iptables -w -I FORWARD -j vpn
iptables -w -A vpn -i eth0 -j MARK --set-xmark 0x40000/0xff0000
iptables -w -A vpn -m mark --mark 0x40000/0xff0000 -j ACCEPT"""


class Site:
    def __init__(self, lab, hosts):
        self.host, self.peer, self.gateway = hosts
        for host in hosts:
            lab.set_families(host, *FAMILIES)
        launch_joined(hosts[:2], "--proxy=false")
        subnets = self.host.run("weave network create --ipv6 shop").split()
        self.subnets = dict(zip(FAMILIES, subnets, strict=True))
        self.lan = {4: lab.switch.address, 6: lab.switch.address6}
        self.host.run(ADD_BRIDGE)
        # Before Docker 27, no other rule makes the host track IPv6 connections.
        self.host.run("ip6tables -w -A INPUT -m conntrack --ctstate ESTABLISHED")
        self.gateway.run(ADD_CLIENT)
        self.client = Namespace(self.gateway.outside("/run/netns/client"))
        self.api = run(self.peer, "api", "shop")
        self.reference = run(self.host, "reference", "routed")
        # With br_netfilter, Docker's bridge fails for IPv6 datagrams just above the narrow route's MTU.
        self.host.run("sysctl -ew net.bridge.bridge-nf-call-ip6tables=0")
        for family, address in self.lan.items():
            self.host.run(f"ip route add {CLIENTS[family]} via {address(3)}")
            for subnet in (self.subnets[family], BRIDGE[family]):
                self.gateway.run(f"ip route add {subnet} via {address(1)}")

    def path(self, family=4):
        return Path(self.client, *to(self.api, family))

    def compare(self, client, probes, family=4, *, passes=True):
        """Send the same traffic to the Docker bridge and to the exposed network."""
        timeout_s = 8 if passes else 1

        def send(*target):
            return {name: probe(Path(client, *target, timeout_s)) for name, probe in probes.items()}

        routed, exposed = at_once(
            partial(send, self.reference.namespace, ON_BRIDGE[family]), partial(send, *to(self.api, family))
        )
        assert routed == dict.fromkeys(probes, passes), f"Docker's bridge, IPv{family}"
        assert exposed == routed, f"the exposed network, IPv{family}"

    def set_policy(self, policy):
        self.host.run(f"iptables -w -P FORWARD {policy} && ip6tables -w -P FORWARD {policy}")

    def start_router(self):
        self.host.run("docker start weave")
        until(lambda: read_exposure(self.host, "shop")["DNSServer"], 60, "the exposure is restored")


@pytest.fixture
def site(lab, three_hosts):
    try:
        yield Site(lab, three_hosts)
    finally:
        three_hosts[0].replace()
        three_hosts[2].replace()


def check_traffic_first(site, open_network, *, is_forwarded):
    """Flows that began while the network was closed recover with the same ports."""
    site.set_policy("ACCEPT")
    with ExitStack() as stack:
        flows = [
            stack.enter_context(open_sockets(site.path(family), socket.SOCK_DGRAM)) for family in FAMILIES
        ]
        for flow in flows:

            def is_tracked(flow=flow):
                assert not echo(*flow)
                return f"dport={flow[2][1]} " in site.host.run("cat /proc/net/nf_conntrack")

            if is_forwarded:
                until(is_tracked, 20, "the host has forwarded the flow")
            else:
                assert not is_tracked(), "the flow must not take the default route"
        site.set_policy("DROP")
        open_network()
        for flow in flows:
            until(partial(echo, *flow), 30, f"the flow to {flow[2]} recovers")


def check_operator_rules(site):
    host = site.host
    host.run(f"iptables -w -t mangle -A PREROUTING -s {CLIENT} -j MARK --set-mark 7")
    for rule in (f"DOCKER-USER -s {CLIENT}", f"DOCKER-USER -d {CLIENT}", "DOCKER-USER -m mark --mark 7"):
        host.run(f"iptables -w -I {rule} -j DROP")
        site.compare(site.client, SMALL, passes=False)
        host.run(f"iptables -w -D {rule} -j DROP")
    host.run(ADD_VPN_CHAIN)
    until(lambda: "WEAVE-FORWARD" in host.run("iptables -w -S FORWARD 1"), 30, "weave's rules are first")
    site.compare(site.client, SMALL)
    stranger = Path(Namespace.of(site.gateway), *to(site.api), 1)
    assert not ping(stranger), "another program's ACCEPT admits no further machines"
    host.run(f"iptables -w -I vpn -s {CLIENT} -j DROP")
    site.compare(site.client, SMALL, passes=False)
    host.run("iptables -w -F vpn")


def check_routes(site):
    host = site.host
    host.run("weave hide --network shop")
    lan_address = site.subnets[6].replace("::/", "::99/")
    host.run(f"ip addr add {lan_address} dev eth0 nodad")
    assert_refused(host.sh(EXPOSE), f"overlaps with this host's route {site.subnets[6]} on eth0")
    host.run(f"ip addr del {lan_address} dev eth0")
    for family, subnet in site.subnets.items():
        host.run(f"ip route add {subnet} via {site.lan[family](254)} table 52")
        host.run(f"ip -{family} rule add lookup 52 priority 5270")
    for subnet in site.subnets.values():
        result = host.sh(EXPOSE)
        assert_refused(result, f"routing table 52 sends traffic for {subnet} to eth0")
        assert read_exposure(host, "shop") is None
        host.run(re.search(r"'(ip .*?)'", result.stderr)[1])
    assert "out of this host's route 172.16.0.0/16" in host.run(f"{EXPOSE} 2>&1")
    for family in FAMILIES:
        site.compare(site.client, SMALL, family)

    # The other order: the table takes effect after the exposure, which can still be changed.
    host.run(f"ip rule del to {site.subnets[4]}")
    assert "WARNING: routing table 52" in host.run(f"{EXPOSE} 2>&1")
    assert "failed: routing table 52" in host.run("weave status")
    host.run(decided(find_fix(host, "routing table 52")))
    site.compare(site.client, SMALL)


@pytest.mark.night
def test_an_exposed_network_behaves_like_a_routed_bridge(site):
    host = site.host
    check_traffic_first(site, partial(host.run, EXPOSE), is_forwarded=False)
    for client in (site.client, Namespace.of(host)):
        for family in FAMILIES:
            site.compare(client, ALL, family)
    host.run("sysctl -ew net.bridge.bridge-nf-call-ip6tables=1")
    assert [name for name, probe in ALL.items() if not probe(site.path(6))] == []
    site.compare(Namespace.of(host), {"from the LAN address": partial(ping, options=f"-I{host.ip}")})
    check_operator_rules(site)

    host.run(f"ip route add 172.16.0.0/16 via {site.lan[4](254)} && docker stop weave")
    host.run("iptables -w -t mangle -F && ip6tables -w -t mangle -F")
    check_traffic_first(site, site.start_router, is_forwarded=True)
    assert read_exposure(host, "shop")["Error"] == ""
    check_routes(site)

    lan = f"{site.lan[4](0)}/24"
    assert f"weave hosts to network shop: host2 ({site.peer.ip}), so" in host.run(f"{EXPOSE},{lan} 2>&1")
    assert "weave hosts" not in host.run(f"{EXPOSE},{lan},{site.peer.ip}/32 2>&1")
    assert list_problems(host, "expose", "firewall", "gateway.nat") == []
    host.run("iptables -w -t nat -F")
    assert decided(find_fix(host, "Docker's NAT rules are gone")) == "systemctl restart docker"


@pytest.mark.night
def test_the_rules_of_ufw_apply_but_not_its_defaults(site):
    host = site.host
    host.run(f"{EXPOSE},{site.gateway.ip}/32")
    look_up = partial(resolve, site.gateway, "api.shop.weave.local", own_address(host, "shop", 4))
    with firewalls_on(host):
        host.run("ufw allow 6783; ufw allow 6784; ufw --force enable")
        for policy in ("deny", "reject"):
            host.run(f"ufw default {policy} routed && ufw default {policy} incoming")
            until(lambda: not list_problems(host, "firewall"), 30, "the rules are in place")
            for family in FAMILIES:
                site.compare(site.client, ALL, family)
            assert look_up()
        for family in FAMILIES:
            host.run(f"ufw route deny from {CLIENTS[family]}")
            assert not transfer(site.path(family)._replace(timeout_s=2))
        host.run(f"ufw deny from {site.gateway.ip}")
        assert not look_up()


@pytest.mark.night
@pytest.mark.plain_hosts
def test_a_reload_of_nftables_is_repaired_or_explained(lab, two_hosts):
    host, client = two_hosts
    lab.set_families(host, *FAMILIES)
    host.run("weave launch --proxy=false", timeout=180)
    subnet = host.run("weave network create shop")
    path = Path(Namespace.of(client), *to(run(host, "api", "shop")))
    host.run(f"weave network create --ipv6 six; weave expose --network shop --allow-from {client.ip}/32")
    with firewalls_on(host), ExitStack() as cleanup:
        client.run(f"ip route add {subnet} via {host.ip}")
        cleanup.callback(client.run, f"ip route del {subnet}")
        # iptables cannot use this table.
        host.run(
            "nft 'flush ruleset; table ip mangle { chain FORWARD { type filter hook forward priority mangle;"
            " tcp flags syn tcp option maxseg size set rt mtu; }; }'"
        )
        until(partial(transfer, path), 40, "the client is admitted again")
        assert "-j MARK" in host.run("iptables -w -S WEAVE-EXPOSED")
        diagnosis = host.sh("weave doctor", timeout=120).stdout
        assert "Docker's NAT rules are gone" in diagnosis and "systemctl restart docker" in diagnosis
        assert '"ip6tables"' not in diagnosis

        host.run("docker rm -f api; weave stop", timeout=180)  # it builds an image with nft
        host.stop_engine()
        host.start_engine("--iptables=false")
        assert "gateway.nat" not in str(list_problems(host))
        host.restart_engine()
        assert "-j DOCKER" in host.run("iptables -w -t nat -S")
        assert "gateway.nat" not in str(list_problems(host))
