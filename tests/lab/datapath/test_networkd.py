"""systemd-networkd with a catch-all configuration does not disconnect containers.

With any other configuration, weave does not make it reconfigure the uplink.
"""

from __future__ import annotations

import pytest

from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.needs import CACHE

# With /sys read-only, networkd does not wait for udev, which does not run here.
_START = """
mkdir -p /etc/systemd/network /run/systemd/netif/{links,leases,lldp} /run/dbus
chown -R systemd-network: /run/systemd/netif
[ -S /run/dbus/system_bus_socket ] || dbus-daemon --system --fork --nopidfile
SYSTEMD_LOG_LEVEL=debug SYSTEMD_LOG_TARGET=console \\
    unshare --mount sh -c 'mount -o remount,bind,ro /sys; exec /lib/systemd/systemd-networkd' \\
    >/var/log/networkd.log 2>&1 &
"""
_STOP = "pkill -x systemd-network"
_MATCH_ALL = r"mkdir -p /etc/systemd/network && printf '[Match]\nName=*\n[Network]\nDHCP=yes\n' >{}"

_NETPLAN = CACHE / "netplan"
#: What `systemctl daemon-reload` does to netplan, which then writes its files for networkd again.
_DAEMON_RELOAD = f"""
rm -rf /run/systemd/generator && mkdir -p /run/systemd/generator
export LD_LIBRARY_PATH=$(echo {_NETPLAN}/usr/lib/*-linux-gnu)
(exec -a /lib/systemd/system-generators/netplan \\
    {_NETPLAN}/usr/libexec/netplan/generate /run/systemd/generator{{,,}})
"""
#: A floating address, a static route and a VPN's rule.
_ADD_FOREIGN = """
ip address replace 198.51.100.77/32 dev eth0
ip route replace 203.0.113.0/24 dev eth0
ip rule | grep -q 51820 || ip rule add not fwmark 51820 table 51820
"""
_COUNT_FOREIGN = "{ ip -o address; ip route; ip rule; } | grep -cE '198.51.100.77|203.0.113.0|51820' || true"


def manages(host: LabHost, device: str) -> bool:
    """Whether networkd manages the device. Fails while that is undecided."""
    state = host.run(f"networkctl --no-legend list {device}").split()[-1]
    assert state not in ("pending", "initialized"), state
    return state != "unmanaged"


def count_reloads(host: LabHost) -> int:
    host.run("busctl --auto-start=no call org.freedesktop.network1 / org.freedesktop.DBus.Peer Ping")
    return int(host.run("grep -c 'Got message.*member=Reload' /var/log/networkd.log || true"))


def run_beside_other_programs(host: LabHost, command: str) -> None:
    """Check that the command leaves their settings alone, although a reload would delete them."""
    host.run(_DAEMON_RELOAD)
    host.run(_ADD_FOREIGN)
    reloads = count_reloads(host)
    assert "Reloading" not in host.run(f"{command} 2>&1", timeout=300)
    assert (host.run(_COUNT_FOREIGN), count_reloads(host)) == ("3", reloads)


@pytest.mark.plain_hosts  # networkd deletes the routes that it has not added
def test_networkd_is_reloaded_only_if_it_would_take_our_interfaces(spare_host: LabHost) -> None:
    host = spare_host
    debian.unpack_once(["libnetplan0", "libyaml-0-2", "netplan.io"], _NETPLAN)
    address = host.run("ip -4 -o address show eth0").split()[3]
    plan = f"network: {{version: 2, ethernets: {{eth0: {{addresses: [{address}]}}}}}}"
    host.run("mkdir -p /etc/netplan && umask 077 && cat >/etc/netplan/50-uplink.yaml", stdin=plan)
    host.run(_DAEMON_RELOAD)
    host.run("ip -4 address flush eth0")  # as at boot; networkd 252 loops if the address already exists
    host.run(_START)
    until(lambda: host.run("networkctl --no-legend list eth0").endswith(" configured"), 60, "networkd is up")
    run_beside_other_programs(host, "weave launch-router")
    run_beside_other_programs(host, "weave reset")

    # The control: the operator's own reload does delete them.
    host.run(f"{_MATCH_ALL.format('/etc/systemd/network/99-all.network')} && networkctl reload")
    until(lambda: host.run(_COUNT_FOREIGN) == "0", 30, "networkd has reconfigured the uplink")
    output = host.run("weave create-bridge 2>&1", timeout=300)
    assert "Reloading systemd-networkd, because /etc/systemd/network/99-all.network matches" in output
    assert count_reloads(host) == 2
    host.run("ip link add vethwl0123456 type veth peer name other0")
    until(lambda: manages(host, "other0"), 30, "networkd takes other interfaces")
    until(lambda: not (manages(host, "weave") or manages(host, "vethwl0123456")), 30, "ours are unmanaged")
    run_beside_other_programs(host, "weave reset")


@pytest.mark.night
@pytest.mark.plain_hosts  # networkd deletes the routes that it has not added
def test_networkd_leaves_our_interfaces_alone(host: LabHost) -> None:
    host.run(_MATCH_ALL.format("/etc/systemd/network/10-all.network"))
    host.run(_START)
    try:
        until(lambda: manages(host, "eth0"), 30, "networkd is up")
        host.run("weave launch", timeout=120)
        host.run("docker network create --driver weave shop")
        for name in ("one", "two"):
            host.run(f"docker run -d --init --net=weave --name {name} busybox sleep 1d")
            host.run(f"docker network connect shop {name}")
        host.run(f"{_STOP}; while pgrep -x systemd-network; do sleep 0.1; done; {_START}")
        until(lambda: manages(host, "docker0"), 30, "networkd is up again")
        ours = host.run("ls /sys/class/net | grep -E '^(weave|vethw)'").split()
        until(lambda: not any(manages(host, device) for device in ours), 10, f"{ours} are unmanaged")
        for network in ("weave", "shop"):
            where = f"{{{{.NetworkSettings.Networks.{network}.IPAddress}}}}"
            wait_for_ping(host, "one", host.run(f"docker inspect -f '{where}' two"), timeout=2)
        assert "file /etc/systemd/network/00-weave.network" in host.run("weave reset --force --dry-run")
        host.run("weave reset --force")
        assert host.run("ls /etc/systemd/network") == "10-all.network"
    finally:
        host.run(f"{_STOP}; rm -rf /etc/systemd/network /run/systemd/netif")
