"""The recommended setup on two typical hosts. CI runs the tests that are not marked `night`.

Each is a whole machine with Docker in its initial namespace, WireGuard, systemd-resolved, AppArmor and ufw.
The first has jumbo frames, like a rented server, and the second the MTU of a home's PPPoE link.
The second has a newer kernel, on which the router has decrypted segments merged.
Setting them up takes minutes, so the tests share them.
"""

from __future__ import annotations

import json
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.bench.routed_wireguard import route_docker_bridges
from tests.lab.datapath.traffic import Endpoint, check_exposure, check_shortcut, check_traffic, find_endpoint
from tests.lab.helpers.checks import until
from tests.machines.checks import (
    SETTLE_S,
    find_problems,
    renew_wireguard_session,
    run_on_all,
    set_br_netfilter,
    wait_for_overlay,
    wait_for_ping,
)
from tests.machines.machine import booted
from tests.machines.matrix import TYPICAL

pytestmark = pytest.mark.timeout(3600)

_PREPARE = """set -e
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemctl is-active systemd-resolved apparmor ufw
docker info -f '{{.SecurityOptions}}' | grep apparmor
ufw allow 6783/tcp
ufw allow 6783:6784/udp
iptables -S INPUT | grep -qx -- '-P INPUT DROP'
"""
_REMOVE_ROUTED_WIREGUARD = """set -e
docker rm -f bench-routed
docker network rm routed
ip link del wg0
iptables -w -D DOCKER-USER -i wg0 -o routed -j ACCEPT
iptables -w -t nat -D POSTROUTING -o wg0 -j RETURN
"""
_FLUSH_TIMEOUT = "/sys/class/net/weave-wg/gro_flush_timeout"
#: On the slow clocks of these machines, decrypting one packet takes longer than the router's timeout.
_LONG_TIMEOUT_NS = "500000"
_UPLINK_MTUS = (9001, 1492)
_RUN = "docker run -d --init --restart=always"
_SERVER = "busybox sh -c 'echo hello >/index.html; exec httpd -f'"
#: Sends a frame from the MAC address 0a:00:00:00:00:LAST through the tunnel, as any program could.
_FORGE = """
import contextlib, os, socket, sys
user, last, vni, source, target, port = sys.argv[1:]
os.setuid(int(user))
packet = bytes.fromhex(f"08000000 {vni}00 ffffffffffff 0a00000000{last} 88b6") + bytes(46)
for source_port in (800, 50000):
    with contextlib.suppress(PermissionError), socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind((source, source_port))
        sock.sendto(packet, (target, int(port)))
"""
#: Makes the router's container send from the ports that 0.5.0 used on created networks.
_RESTORE_FAULT = """set -e
root=/proc/$(docker inspect -f '{{.State.Pid}}' weave)/root
file=$(find $root/ -xdev -path '*/host/devices/vxlan.py')
sed -i 's/= _PRIVILEGED_PORTS if /&network.is_automatic and /' $file
rm -f ${file%/*}/__pycache__/vxlan.*
docker restart weave
"""


@pytest.fixture(scope="module")
def machines(module_lab):
    with booted(module_lab, TYPICAL, replace(TYPICAL, kernel="trixie")) as both:
        for machine, mtu in zip(both, _UPLINK_MTUS, strict=True):
            machine.run(f"ip link set eth0 mtu {mtu}")
        run_on_all(both, _PREPARE)
        yield both


@pytest.fixture(scope="module")
def shop(machines):
    """An encrypted mesh with `web1` and `web2` on the network `shop`."""
    one, two = machines
    one.run("weave launch --encrypt")
    two.run(f"weave launch --join {one.run('weave invite -q')}")
    one.run("weave network create shop")
    run_on_all(machines, f"{_RUN} --net=shop --name web${{HOSTNAME#host}} {_SERVER}")
    wait_for_overlay(machines, "wireguard")


def _find_webs(machines):
    return [find_endpoint(machine, f"web{machine.number}") for machine in machines]


@contextmanager
def _br_netfilter_off(machines):
    set_br_netfilter(machines, False)
    try:
        yield
    finally:
        set_br_netfilter(machines, True)


def _check_merged_download(machines, mtu):
    """Check that `web2` receives a file intact, in packets that are larger than its MTU."""
    one, two = machines
    near, far = _find_webs(machines)

    def read_link():
        links = json.loads(far.run("ip -j -s link"))
        return next(link for link in links if link["ifname"].startswith("ethwe"))

    two.run(f"echo {_LONG_TIMEOUT_NS} >{_FLUSH_TIMEOUT}")
    digest = one.run("docker exec web1 sh -c 'head -c 1000000 /dev/urandom | tee /file | md5sum'")
    link = read_link()
    far.run(f"ip link set {link['ifname']} mtu {mtu}")
    assert far.run(f"curl -sS -m 200 http://{near.address}/file | md5sum") == digest
    far.run(f"ip link set {link['ifname']} mtu {link['mtu']}")
    before, after = link["stats64"]["rx"], read_link()["stats64"]["rx"]
    mean_size = (after["bytes"] - before["bytes"]) / (after["packets"] - before["packets"])
    assert mean_size > link["mtu"]


def test_decrypted_segments_are_merged_where_that_helps_also_for_a_smaller_mtu(machines, shop):
    assert run_on_all(machines, f"cat {_FLUSH_TIMEOUT}") == ["0", "20000"]
    renew_wireguard_session(machines)
    _check_merged_download(machines, mtu=1000)


def test_a_created_network_carries_all_traffic(machines, shop):
    with _br_netfilter_off(machines):
        renew_wireguard_session(machines)
        check_traffic(*_find_webs(machines), with_sizes=True)
    renew_wireguard_session(machines)
    check_shortcut(*_find_webs(machines), with_sizes=True)
    # With more, WireGuard would pad full-size packets beyond the narrower uplink.
    assert run_on_all(machines, "cat /sys/class/net/{weave,weave-wg}/mtu") == 2 * ["1382\n1432"]


def test_all_users_of_an_exposed_host_reach_containers_also_with_bridge_filtering(machines, shop):
    one, two = machines
    exposed = Endpoint(one, one.run("weave expose --network shop"))
    renew_wireguard_session(machines)
    check_exposure(exposed, find_endpoint(two, "web2"))
    assert one.run("curl -sS -m 60 http://web2.shop.weave.local") == "hello"
    assert find_problems(one).keys() <= {"clocks.skew"}  # a busy machine's clock lags


@pytest.mark.guarantees("Only firewall rules keep the host's own users from that port and from the tunnel")
def test_users_cannot_forge_frames(machines, shop):
    one, two = machines
    vni = find_endpoint(one, "web1").bridge.removeprefix("weavebr-")
    links = run_on_all(machines, f"ip -j -d link show weavevx-{vni}")
    near, far = (json.loads(link)[0]["linkinfo"]["info_data"] for link in links)
    renew_wireguard_session(machines)
    for user, last in ((65534, "01"), (0, "02")):
        one.run(f"python3 - {user} {last} {vni} {near['local']} {far['local']} {far['port']}", stdin=_FORGE)
    until(lambda: "0a:00:00:00:00:02" in two.run("bridge fdb show"), SETTLE_S, "root's frame arrives")
    assert "0a:00:00:00:00:01" not in two.run("bridge fdb show")


@pytest.mark.night
def test_the_routed_wireguard_of_the_benchmark_works_next_to_weave(machines, shop):
    one, two = machines
    run_on_all(machines, "ufw allow 51820/udp")
    path = route_docker_bridges(machines)
    wait_for_ping(one, f"docker exec bench-routed ping -c1 -s 1300 {path.target}")
    _, received, sent = two.run("wg show wg0 transfer").split()
    assert min(int(received), int(sent)) > 1300
    wait_for_ping(one, f"docker exec web1 ping -c1 {find_endpoint(two, 'web2').address}")
    run_on_all(machines, _REMOVE_ROUTED_WIREGUARD)


@pytest.mark.night
def test_names_resolve_with_dns_default(machines, shop):
    run_on_all(machines, "weave dns-default enable")
    run_on_all(machines, "systemctl restart docker")
    wait_for_overlay(machines, "wireguard")
    wait_for_ping(machines[1], "docker run --rm --net=shop busybox ping -c1 web1")


@pytest.mark.night
def test_traffic_and_exposure_survive_a_relaunch(machines, shop):
    one, _ = machines
    near, far = _find_webs(machines)
    exposed = Endpoint(one, one.run("weave expose --network shop"))
    one.run("weave relaunch --log-level=info")
    wait_for_overlay(machines, "wireguard")
    renew_wireguard_session(machines)
    check_traffic(near, far, with_sizes=True)
    with _br_netfilter_off(machines):
        renew_wireguard_session(machines)
        check_exposure(exposed, far)


@pytest.mark.night
def test_dropped_replies_are_detected_and_a_relaunch_repairs_them_under_traffic(machines, shop):
    one, two = machines
    near, far = _find_webs(machines)
    one.run(_RESTORE_FAULT)
    until(lambda: "srcport 49152" in one.run("ip -d link show type vxlan"), SETTLE_S, "the fault", every=2)
    wait_for_overlay(machines, "wireguard")
    targets = json.loads(one.sh("weave connectivity test --hosts -o json").stdout)["data"]["targets"]
    assert [target["network"] for target in targets if target["loss"]] == ["shop"], targets

    one.run("docker exec -d web1 sh -c 'sleep 1d | nc -l -p 9000 >/received'")
    count = "n=0; until [ -e /stop ]; do echo $((n += 1)); sleep 0.2; done; echo end"
    two.run(f"docker exec -d web2 sh -c '({count}) | nc {near.address} 9000'")
    until(lambda: one.run("docker exec web1 cat /received"), SETTLE_S, "the stream has begun")
    one.run("weave relaunch --recreate router")
    two.run("docker exec web2 touch /stop")
    until(lambda: one.run("docker exec web1 tail -n1 /received") == "end", SETTLE_S, "the stream survives")
    wait_for_overlay(machines, "wireguard")
    renew_wireguard_session(machines)
    check_traffic(near, far)
    one.run("weave connectivity test --hosts")


@pytest.mark.night
def test_isolated_containers_reach_only_hubs(machines, shop):
    one, two = machines
    one.run("weave network create --isolate-containers edge")
    until(lambda: "edge" in two.run("docker network ls"), SETTLE_S, "both hosts have the network")
    run_on_all(machines, f"{_RUN} --net=edge --name app {_SERVER}")
    one.run(f"{_RUN} --net=name=edge,driver-opt=works.weave.hub=true --name hub {_SERVER}")
    near, far = (find_endpoint(machine, "app") for machine in machines)
    renew_wireguard_session(machines)
    check_traffic(find_endpoint(one, "hub"), far)
    for source, target in ((near, far), (far, near)):
        assert " 0 received" in source.run(f"ping -qc5 -W3 {target.address} || true")
    one.run("weave connectivity test --hosts")
    one.run("docker rm -f hub app")
    two.run("docker rm -f app")


@pytest.mark.night
def test_exposure_names_and_ufw_rules_survive_a_relaunch_and_a_reboot(module_lab, machines, shop):
    one, two = machines
    web = find_endpoint(two, "web2").address
    admitted, denied = (module_lab.host(number) for number in (4, 5))
    run_on_all((admitted, denied), f"ip route add {web} via {one.ip}")
    one.run(f"weave expose --network shop --allow-from {admitted.ip}/31")
    fetch = f"curl -sS -m 10 http://{web}"
    assert denied.run(fetch) == "hello"
    one.run(f"ufw route deny from {denied.ip}")

    def check():
        wait_for_overlay(machines, "wireguard")
        by_name = "curl -sS -m 20 http://web2.shop.weave.local"
        until(lambda: one.sh(by_name).stdout == "hello\n", SETTLE_S, "the name works", every=2)
        assert admitted.run(fetch) == "hello"
        assert denied.sh(fetch).status != 0
        assert one.sh("journalctl --boot | grep 'apparmor=.DENIED'").stdout == ""

    check()
    one.run("weave relaunch --recreate router")
    check()
    one.reboot()
    check()


@pytest.mark.guarantees("lets only VXLAN packets out of the WireGuard tunnel")
def test_a_host_with_only_networks_takes_only_vxlan_from_the_tunnel(machines, shop):
    """This comes last, because it leaves the second host with the option."""
    one, two = machines
    far = find_endpoint(two, "web2")
    two.run("weave relaunch --only-networks shop", timeout=900)
    wait_for_overlay(machines, "wireguard")
    wait_for_ping(one, f"docker exec web1 ping -c1 -s 1300 {far.address}")
    _check_merged_download(machines, mtu=1300)

    # This rule only counts. It comes after the tunnel's filter, and before the firewall drops anything.
    run_on_all(machines, "iptables -w -t raw -I PREROUTING -i weave-wg -p udp --dport 9")
    links = run_on_all(machines, "ip -j -d link show weave-vxlan")
    first, second = (json.loads(link)[0]["linkinfo"]["info_data"]["local"] for link in links)

    def count(machine):
        rows = machine.run("iptables -w -t raw -vxnL PREROUTING").splitlines()
        return next(int(row.split()[0]) for row in rows if "dpt:9" in row.split())

    def arrives_without_the_option():
        one.run(f"python3 - 0 03 000001 {first} {second} 9", stdin=_FORGE)
        two.run(f"python3 - 0 03 000001 {second} {first} 9", stdin=_FORGE)
        return count(one) > 0

    until(arrives_without_the_option, SETTLE_S, "the first host gets a datagram through the tunnel", every=2)
    assert count(two) == 0

    def read_protections():
        return two.run(
            f"for device in {devices}; do tc filter show dev $device ingress pref 30563; done;"
            " ip xfrm policy | grep -c 'action block' || true"
        )

    # Another program removes the filters and the IPsec policy.
    devices = f"weave-wg weave-vxlan weave-tap {far.bridge.replace('weavebr', 'weavevx')}"
    before = read_protections()
    assert before.count("bytecode") == 4 and not before.endswith("\n0")
    two.run(f"ip xfrm policy flush; for device in {devices}; do tc qdisc del dev $device clsact; done")
    until(lambda: read_protections() == before, SETTLE_S, "the router has restored them", every=2)
    one.run(f"python3 - 0 03 000001 {first} {second} 9", stdin=_FORGE)
    wait_for_ping(one, f"docker exec web1 ping -c1 {far.address}")
    assert count(two) == 0
    assert "restoring the tc filters of weave-wg" in two.run("docker logs weave 2>&1")
