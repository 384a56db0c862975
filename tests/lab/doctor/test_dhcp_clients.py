"""Debian's dhcpcd configures weave's devices, and doctor's fix ends that."""

import re

from tests.advice import decided
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.harness import debian
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import start
from tests.lab.needs import CACHE

_ROOT = CACHE / "dhcpcd"
_DHCPCD = f"{_ROOT}/usr/sbin/dhcpcd"
#: Debian's settings, without udev, hook scripts and delays.
_CONFIGURE = f"""
cat {_ROOT}/etc/dhcpcd.conf - >/etc/dhcpcd.conf <<END
nodev
script /bin/true
nodelay
reboot 1
interface eth0
noarp
static ip_address=192.0.2.77/24
END
"""
_SYSTEMCTL = f"""systemctl() {{
    [ "$*" = 'restart dhcpcd' ] && {_DHCPCD} --exit && {_DHCPCD} --background --logfile /tmp/restarted.log
}};"""
#: Its leases are inside weave's address range.
_SERVE = """
printf '%s\\n' 'interface ethwe0' 'start 10.40.0.10' 'end 10.40.0.99' 'lease_file /tmp/leases' \\
    'option subnet 255.255.255.0' 'option staticroutes 198.51.100.0/24 10.40.0.1' >/tmp/udhcpd.conf
nsenter -n -t $(docker inspect -f '{{.State.Pid}}' server) busybox udhcpd -a 1 /tmp/udhcpd.conf
"""


def _find_problems(host):
    return {row["code"]: row for row in diagnose(host) if row["verdict"] != "note"}


def test_doctor_ends_what_other_programs_do_to_our_devices(spare_host):
    host = spare_host
    debian.unpack_once(["dhcpcd-base"], _ROOT)
    host.run(f"{_CONFIGURE}{_DHCPCD} --background -M eth0")
    assert "dhcpcd" not in host.run("weave launch-router 2>&1", timeout=LIMIT_S)
    host.run(f"weave stop && {_DHCPCD} --exit && {_DHCPCD} --background")
    assert "WARNING: dhcpcd is not configured" in host.run("weave launch 2>&1", timeout=LIMIT_S)

    subnet = host.run("weave network create shop")
    host.run(f"ip route add {subnet} dev eth0 table 52 && ip rule add lookup 52")
    refusal = host.sh("weave expose --network shop").stderr
    host.run(re.search(r"'(ip rule .*?)'", refusal)[1])
    assert "proto kernel" in host.run(f"ip -details rule show to {subnet}"), "networkd deletes other rules"

    start(host, "server", "--net=shop")
    host.run(_SERVE)
    exposed = host.run("weave expose --network shop --no-dns")
    until(lambda: "vethwl" in host.run("ip route show 198.51.100.0/24"), 90, "a port has a lease")
    until(lambda: "weaveex-" in host.run("ip route show 169.254.0.0/16"), 90, "it has a link-local address")
    index = host.run("cat /sys/class/net/weaveex-*/ifindex")
    host.run("weave expose --network shop --no-dns")
    assert host.run("cat /sys/class/net/weaveex-*/ifindex") == index

    # The effect of `nmcli networking off`.
    gateway = host.run("ip -4 -br address show docker_gwbridge").split()[2].partition("/")[0]
    host.run("ip address flush docker_gwbridge")

    problems = _find_problems(host)
    assert problems.keys() == {"devices.foreign", "gateway.address"}
    for row in problems.values():
        host.run(_SYSTEMCTL + decided(row["mend"]))
    start(host, "client", "--net=shop")
    for address in (exposed, gateway):
        wait_for_ping(host, "client", address)
    assert not [row for row in diagnose(host) if row["code"] in problems or row["verdict"] != "note"]
    assert host.run("ip route show 198.51.100.0/24") == ""
    log = host.run("cat /tmp/restarted.log")
    assert "eth0: using static address" in log and "weave" not in log and "veth" not in log
