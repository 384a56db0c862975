"""A host with RHEL 8's program names, a dead log collector, odd bytes, and a Docker network on its LAN.

Another has rules of nft in the tables of iptables.
"""

import json

import pytest

from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import until
from tests.lab.helpers.firewalls import run_nft
from tests.lab.helpers.operations import list_problems, wait_for_connections

#: In an overlay, the character device 0:0 hides a file.
_PLAIN_NAMES = """set -e
mkdir -m 755 /run/sbin; cd /run/sbin
for name in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi $name; done
for name in ip{,6}tables-{nft,legacy}{,-save,-restore}; do mknod $name c 0 0; done
mount -t overlay overlay -o lowerdir=/run/sbin:/usr/sbin /usr/sbin
"""
_ODD_BYTES = r"""set -e
iptables -A INPUT -p sctp -j LOG --log-prefix 'Заблокированный пакет: '
ip link add $'caf\xe9' up type veth peer $'a\x1cb'; ip link set $'a\x1cb' up
ip address add 198.51.100.129/30 dev $'caf\xe9'
"""
_LAN_BRIDGE = """set -e
cidr=$(ip -o -4 address show dev eth0 | awk '{print $4; exit}')
ip link add br0 address $(cat /sys/class/net/eth0/address) up type bridge
ip address flush dev eth0; ip link set eth0 master br0; ip address add $cidr dev br0
ip route show dev br0 | awk '{print $1; exit}'
"""
_CUT_OFF = "hosts on br0 cannot connect to this one"


@pytest.mark.plain_hosts
def test_weave_works_or_says_why_not(spare_pair):
    host, peer = spare_pair
    host.stop_engine()
    host.run(_PLAIN_NAMES)
    subnet = host.run(_LAN_BRIDGE)
    host.start_engine("--log-driver=syslog", "--log-opt=syslog-address=tcp://127.0.0.1:9")
    host.run(_ODD_BYTES)
    create = f"docker network create --subnet {subnet} --gateway $HOST1"
    host.run(f"{create} -o com.docker.network.bridge.name=br0 lan")

    peer.run("weave launch-router")
    output = host.run("umask 077; weave launch $HOST2 2>&1", timeout=300)
    assert host.run("stat -c %a /etc/docker/plugins /etc/tmpfiles.d/weave.conf").split() == ["755", "644"]
    assert _CUT_OFF in output
    # The peer's heartbeats are cut off too, so the connection fails some seconds after the launch.
    (problem,) = (seen for seen in list_problems(host, "firewall") if not seen.startswith("connections."))
    assert _CUT_OFF in problem

    options = "-d macvlan -o parent=br0"
    assert options in output
    host.run(f"docker network rm lan && {create} {options} lan")
    host.run("weave forget $HOST2 && docker restart weave")
    peer.run("weave connect $HOST1")
    wait_for_connections(peer, 1, timeout=60)

    host.run("iptables -N closed && iptables -A closed -j DROP && iptables -A INPUT -i br0 -p udp -j closed")
    findings = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    (fix,) = (finding["mend"] for finding in findings if finding["code"] == "firewall.policy")
    host.run(fix)
    until(lambda: list_problems(host, "firewall") == [], 30, "doctor finds no problem")

    host.run("weave connectivity test", timeout=120)
    host.run("weave expose")
    host.run("weave reset --force")
    assert host.sh("(iptables-save; ip6tables-save) | grep -a WEAVE").stdout == ""


@on_engines("28.5")  # for a network without IPv4
@pytest.mark.plain_hosts
def test_weave_works_beside_native_nftables_rules(spare_host):
    host = spare_host
    run_nft(host, "insert rule ip nat POSTROUTING ip saddr 10.8.0.0/24 masquerade")
    host.run("weave launch --proxy=false", timeout=300)
    run_nft(host, "insert rule ip filter FORWARD ct state invalid drop")
    host.run("weave relaunch --recreate router", timeout=300)
    host.run(
        "docker network create --ipv4=false --ipv6 --internal -o com.docker.network.bridge.name=six0 six"
    )
    guards = "ip6tables -w -S WEAVE-FROM-CONTAINERS"
    until(lambda: "-i six0 -j WEAVE-MESH-PORTS" in host.run(guards), 60, "the new bridge is guarded")
    host.run("docker run --rm --net=weave busybox true", timeout=120)
    assert list_problems(host) == []

    host.run("weave reset", timeout=120)
    rules = run_nft(host, "list ruleset")
    assert "WEAVE" not in rules
    assert "10.8.0.0/24 masquerade" in rules and "ct state invalid drop" in rules
