"""A home server that is in use keeps working with weave, and changes only as the manual says."""

import json
import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from tests.lab.bridge.multicast_hosts import find_network
from tests.lab.dns.filtering_resolver import BLOCKED, start_filter
from tests.lab.dns.probes import list_findings
from tests.lab.examples.tutorial import read_steps
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import install_daemons
from tests.lab.helpers.guests import ADD_GUESTS, guests_connect, list_open_paths
from tests.lab.helpers.host_snapshot import take_snapshot

_PAGE = Path(__file__).parents[3] / "docs/reference/host-network.md"
_RUN = "docker run -d --init --restart=always"
_AT_BOOT = f"""{ADD_GUESTS}
ip tuntap add tun0 mode tun
ip link set tun0 up
ip route add 0.0.0.0/1 dev tun0
ip route add 128.0.0.0/1 dev tun0
iptables-restore </etc/rules.v4
"""
_UNIT = """[Unit]
Before=docker.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/bash /etc/home.sh
[Install]
RequiredBy=docker.service
"""
#: As on Oracle's images, with the ports that the tutorial asks for.
_RULES = """*filter
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p icmp -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p udp -m multiport --dports 53,6783,6784 -j ACCEPT
-A INPUT -p tcp -m multiport --dports 53,6783,8001 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
COMMIT
"""
_COMPARED = ("sysctl", "route", "routing rule", "iptables", "ip6tables", "nftables", "etc")
_LIST_TABLES = (
    "python -c 'from weave_cli.host.firewall.nftables import _read_chains as read;"
    ' print(*{chain.table for chain in read()} - {"filter", "nat", "raw", "mangle"})\''
)


def set_up_home(host):
    install_daemons(host)
    boot_with_systemd(host)
    for path, text in (
        ("/etc/home.sh", _AT_BOOT),
        ("/etc/rules.v4", _RULES),
        ("/etc/systemd/system/home.service", _UNIT),
        ("/etc/docker/daemon.json", json.dumps({"dns": [host.ip]})),
    ):
        host.run(f"cat >{path}", stdin=text)
    host.run("systemctl enable home")
    host.run("docker network create -o com.docker.network.bridge.name=br-mail apps")
    host.run(
        "docker network create -d macvlan -o parent=eth0 --subnet 198.51.100.0/24 --gateway 198.51.100.1 lan"
    )
    start_filter(host, "--no-resolv")
    host.run("docker update --restart=always filter")
    host.run(f"{_RUN} --name mail --net=apps -p 8001:80 busybox httpd -f -h /etc")
    for name in ("camera", "assistant"):
        host.run(f"{_RUN} --name {name} --net=lan busybox sleep 1d")
    reboot(host)


def reboot(host):
    host.run("sync")
    host.power_off()
    host.boot()


def check_services(home, outside, when):
    def expect(what, probe):
        until(probe, 120, f"{when}: {what}", every=1)

    expect("the published port responds", lambda: outside.run("curl -fs -m 3 $HOST1:8001/hostname"))
    expect("the LAN works", lambda: home.run("docker exec assistant ping -c1 -W2 camera"))
    assert find_network(home, "assistant") == "lan", when
    lookup = "docker run --rm --net=apps busybox nslookup -type=a ads.example.com."
    expect("new containers use the filter", lambda: BLOCKED in home.sh(lookup).stdout)
    assert guests_connect(home), when
    assert " dev tun0 " in home.run("ip route get 198.19.255.1"), when
    assert "-A INPUT -j REJECT" in home.run("iptables -S INPUT"), when


def observe(host):
    """Return the settings of the host, without the addresses that Docker assigns anew at each start."""
    lines = {line for line in take_snapshot(host) if line.partition(":")[0] in _COMPARED}
    files = host.run("find /etc -type f -exec cksum {} + -o -type l -printf '%l %p\\n'").splitlines()
    lines |= {f"etc: {line}" for line in files}
    lines |= {f"nftables: {table}" for table in host.run(_LIST_TABLES).split()}
    return {re.sub(r"(172\.\d+\.0)\.\d+|veth\w+", r"\1", line) for line in lines}


def list_undocumented(before, after, heading):
    """Return the differences that contain none of the names below this heading of the manual."""
    section = _PAGE.read_text().partition(f"# {heading}\n")[2].partition("\n#")[0]
    rows = "".join(line for line in section.splitlines() if line.startswith("|"))
    names = re.findall(r"`([^`]+)`", rows)
    return sorted(
        line
        for line in before ^ after
        if not any(fnmatchcase(word, name) for word in line.replace(":", " ").split() for name in names)
    )


def set_up_weave(home, server):
    """Connect the hosts as the tutorial does, with weaveDNS for all containers and a network `shop`."""
    named = {f"host{host.number}": host for host in (home, server)}
    for host in named.values():
        host.run("weave dns-default enable && systemctl restart docker", timeout=300)
    transcript = ""
    for name, command, _ in read_steps("## 2.", "## 3."):
        token = "".join(re.findall(r"weave1_\w+", transcript))
        transcript += named[name].run(command.replace("weave1_...", token), timeout=300) + "\n"
    home.run("weave network create shop", timeout=300)
    home.run("docker run -d --init --name hello --net=shop busybox sleep 1d")
    assert "1 packets received" in server.run("docker run --rm --net=shop busybox ping -c1 hello")
    home.run("docker rm -f hello")


@pytest.mark.timeout(1200)
@pytest.mark.plain_hosts
def test_a_host_in_use_keeps_working(spare_pair):
    home, server = spare_pair
    set_up_home(home)
    boot_with_systemd(server)
    check_services(home, server, "before weave")
    before = observe(home)

    set_up_weave(home, server)
    home.run(
        f"{_RUN} --name web --net=shop busybox sleep 1d && {_RUN} --name other --net=weave busybox sleep 1d"
    )
    home.run("docker network connect shop assistant")
    check_services(home, server, "with weave")
    assert list_open_paths(home, "web", "other") == []
    assert [
        row["seen"] for row in list_findings(home, "connections.shortcut") if row["verdict"] != "ok"
    ] == []
    assert list_undocumented(before, observe(home), "What changes on the host") == []

    reboot(home)
    check_services(home, server, "after a reboot")
    until(lambda: home.run("docker exec web echo up && docker exec other echo up"), 120, "all have started")
    assert list_open_paths(home, "web", "other") == []

    home.run("docker network disconnect shop assistant && docker rm -f web other && weave stop", timeout=120)
    check_services(home, server, "after a stop")
    reboot(home)
    check_services(home, server, "after a reboot while stopped")
    assert list_undocumented(before, observe(home), "What changes on the host") == []

    home.run("weave dns-default disable && systemctl restart docker && weave reset --force", timeout=300)
    check_services(home, server, "after a reset")
    assert list_undocumented(before, observe(home), "What a reset leaves") == []
