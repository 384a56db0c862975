"""A narrow VPN between two lab hosts or machines."""

from contextlib import contextmanager

from tests.lab.helpers.checks import until

#: Like Tailscale: a device of 1280 bytes, which only a rule and a table of its own lead to.
_TUNNEL = """set -e
ip link add vpn0 mtu 1280 type vxlan id 52 dstport 41641 local {own.ip} remote {other.ip}
ip address add 100.64.0.{own.number}/32 dev vpn0
ip link set vpn0 up
ip route add 100.64.0.{other.number} dev vpn0 table 52
ip rule add pref 5270 lookup 52
"""


@contextmanager
def narrow_tunnel(one, two):
    try:
        for own, other in ((one, two), (two, one)):
            own.run(_TUNNEL.format(own=own, other=other))
        yield
    finally:
        for host in (one, two):
            host.sh("ip rule del pref 5270; ip link del vpn0")


def learn_path(one, two):
    """Path MTU discovery costs a packet in each direction."""
    for source, target in ((one, two), (two, one)):
        command = f"sh -c 'ping -qc1 -W1 -M do -s 1252 {target.address}; ip route get {target.address}'"
        until(lambda: " mtu " in source.run(command), 60, "the container knows the path's MTU")  # noqa: B023
