"""Where the router listens, and for whom: `--host` and `--dns-listen-address`."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.ipv6 import wait_for_overlays
from tests.lab.helpers.operations import list_problems, start
from tests.lab.programs.dns_client import a, ask

pytestmark = pytest.mark.night

#: A broadcast frame of the automatic network from MAC address 02:de:ad:be:ef:01.
_VXLAN_PACKET = "bytes.fromhex('0800000077657600' + 'ff' * 6 + '02deadbeef01' + '88b5') + bytes(50)"


def accepts_vxlan(host: LabHost, sender: LabHost, address: str) -> bool:
    """Whether the bridge learns from a packet to this address."""
    family = "AF_INET6" if ":" in address else "AF_INET"
    script = (
        f"from socket import *; socket({family}, SOCK_DGRAM).sendto({_VXLAN_PACKET}, ('{address}', 6784))"
    )
    sender.run(f'for n in 1 2 3; do python -c "{script}"; done')
    return "02:de:ad:be:ef:01" in host.run("bridge fdb show")


def test_host_applies_to_every_listener(lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost]) -> None:
    both, new, limited = three_hosts
    lab.set_families(both, 4, 6)
    lab.set_families(new, 6)
    lab.set_families(limited, 4, 6)
    both.run("weave launch", timeout=120)
    new.run("weave launch-router --wait $HOST1_IPV6", timeout=120)
    limited.run("weave launch --host 0.0.0.0 --wait $HOST1", timeout=120)
    until(
        lambda: limited.run("cat /sys/class/net/weave/mtu") == "1430", 30, "the host lowers its MTU for IPv6"
    )
    listeners = limited.run("ss -Hlntu 'sport >= 6783 and sport <= 6785'")
    assert "[::]" not in listeners and "*:678" not in listeners, listeners
    assert list_problems(limited, "firewall", "ports") == []

    # The kernel would not choose this address as the source by itself.
    second = lab.switch.address(77)
    limited.run(f"weave stop; ip address add {second}/24 dev eth0")
    try:
        limited.run(f"weave launch --host {second} --wait $HOST1", timeout=120)
        wait_for_overlays(limited, (4, "vxlan"))
        both.run("weave network create shop")
        until(lambda: limited.sh("docker network inspect shop").status == 0, 20, "it has the network")
        for network in ("weave", "shop"):
            address = start(both, f"{network}-server", f"--net={network}")
            start(limited, f"{network}-client", f"--net={network}")
            wait_for_ping(limited, f"{network}-client", address)
        assert list_problems(limited, "firewall", "ports") == []
        limited.run("weave stop-router")  # a router would remove what the kernel learns from a non-member
        assert not accepts_vxlan(limited, both, limited.ip)
        assert not accepts_vxlan(limited, both, lab.switch.address6(3))
        assert accepts_vxlan(limited, both, second)
    finally:
        limited.run(f"ip address del {second}/24 dev eth0")


def test_other_machines_get_recursion_on_request_only(two_hosts: tuple[LabHost, LabHost]) -> None:
    host, outsider = two_hosts
    questions = [a(name, how) for name in ("www.example.com.", "db.weave.local.") for how in ("udp", "tcp")]
    resolved = [("NOERROR", ["192.0.2.9"])] * 2 + [("NOERROR", ["10.9.9.9"])] * 2
    host.run("cp /etc/resolv.conf /etc/resolv.before && echo nameserver 127.0.0.9 >/etc/resolv.conf")
    upstream = host.run("python -m tests.lab.programs.dns_client serve 127.0.0.9 >/dev/null 2>&1 & echo $!")
    try:
        assert "WEAVE-DNS-GUARD" in host.run("weave launch-router && iptables -S", timeout=120)
        host.run("weave dns-add 10.9.9.9 -h db.weave.local")
        assert "restored firewall rules" not in host.run("docker logs weave 2>&1")
        host.run("weave stop")
        output = host.run("weave launch --dns-listen-address $HOST1:53 2>&1", timeout=120)
        until(lambda: ask(host, *questions, server=host.ip) == resolved, 20, "the host resolves all names")
        assert ask(outsider, *questions, server=host.ip) == [("REFUSED", [])] * 2 + resolved[2:]
        assert "--dns-allow-recursion" in output
        assert "WEAVE-DNS-GUARD" not in host.run("iptables -S")
        assert list_problems(host, "firewall") == []
        host.run("docker network create -o com.docker.network.bridge.name=custom0 custom")
        for network in ("bridge", "weave", "custom"):
            lookup = f"docker run --rm --net={network} --dns $HOST1 busybox nslookup -type=a www.example.com"
            assert "192.0.2.9" in host.run(lookup)
        host.run("weave stop")
        host.run("weave launch-router --dns-listen-address $HOST1:53 --dns-allow-recursion $HOST2/32")
        until(lambda: ask(outsider, *questions, server=host.ip) == resolved, 20, "recursion is allowed")
    finally:
        host.run(f"kill {upstream}; mv /etc/resolv.before /etc/resolv.conf")
