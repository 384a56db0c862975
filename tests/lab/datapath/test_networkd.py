"""systemd-networkd with a catch-all configuration does not disconnect containers."""

from __future__ import annotations

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost

# With /sys read-only, networkd does not wait for udev, which does not run here.
_START = """
mkdir -p /etc/systemd/network /run/systemd/netif/{links,leases,lldp} /run/dbus
chown -R systemd-network: /run/systemd/netif
[ -S /run/dbus/system_bus_socket ] || dbus-daemon --system --fork --nopidfile
printf '[Match]\\nName=*\\n[Network]\\nDHCP=yes\\n' >/etc/systemd/network/10-all.network
unshare --mount sh -c 'mount -o remount,bind,ro /sys; exec /lib/systemd/systemd-networkd' \\
    >/var/log/networkd.log 2>&1 &
"""
_STOP = "pkill -x systemd-network"


def manages(host: LabHost, device: str) -> bool:
    """Whether networkd manages the device. Fails while that is undecided."""
    state = host.run(f"networkctl --no-legend list {device}").split()[-1]
    assert state not in ("pending", "initialized"), state
    return state != "unmanaged"


@pytest.mark.night
@pytest.mark.plain_hosts  # networkd deletes the routes that it has not added
def test_networkd_leaves_our_interfaces_alone(host: LabHost) -> None:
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
