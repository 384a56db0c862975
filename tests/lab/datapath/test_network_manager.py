"""NetworkManager ignores our interfaces, and treats all others as before."""

from __future__ import annotations

from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.needs import CACHE

_ROOT = CACHE / "network-manager"
# With the libraries that a minimal installation lacks.
_PACKAGES = ("network-manager", "libcurl3-gnutls", "libndp0", "libnm0")
_CONFIGURATION = """[main]
auth-polkit=false
dns=none
hostname-mode=none
[keyfile]
unmanaged-devices=except:interface-name:lan0;except:interface-name:weave;except:interface-name:vethw*
"""
_PROGRAMS = f"export LD_LIBRARY_PATH=$(echo {_ROOT}/usr/lib/*-linux-gnu) PATH={_ROOT}/usr/bin:$PATH;"
# With /sys read-only, NetworkManager does not wait for udev, which does not run here.
_START = f"""{_PROGRAMS}
mkdir -p /run/dbus /etc/dbus-1/system.d /var/lib/NetworkManager
cp {_ROOT}/usr/share/dbus-1/system.d/org.freedesktop.NetworkManager.conf /etc/dbus-1/system.d
[ -S /run/dbus/system_bus_socket ] || dbus-daemon --system --fork --nopidfile
unshare --mount sh -c 'mount -o remount,bind,ro /sys; exec {_ROOT}/usr/sbin/NetworkManager --debug' \\
    >/var/log/NetworkManager.log 2>&1 &
"""


def list_managed(host: LabHost) -> set[str]:
    rows = host.run(f"{_PROGRAMS} nmcli --terse --fields device,state device").splitlines()
    return {row.partition(":")[0] for row in rows if not row.endswith(":unmanaged")}


def count_reloads(host: LabHost) -> int:
    return int(host.run("grep -c 'config: signal: CONF' /var/log/NetworkManager.log || true"))


def test_only_our_interfaces_change(spare_host: LabHost) -> None:
    host = spare_host
    debian.unpack_once(_PACKAGES, _ROOT)
    host.run(
        "mkdir -p /etc/NetworkManager && cat >/etc/NetworkManager/NetworkManager.conf", stdin=_CONFIGURATION
    )
    host.run("ip link add lan0 up type veth peer name other0 && ip link set other0 up")
    host.run(_START)
    until(lambda: list_managed(host) == {"lan0"}, 60, "NetworkManager is up")

    output = host.run("weave create-bridge 2>&1", timeout=300)
    host.run("ip link add vethwl0123456 up type veth peer name vethwg0123456 && ip link set vethwg0123456 up")
    until(lambda: host.run(f"{_PROGRAMS} nmcli device show vethwg0123456"), 30, "it has seen our interfaces")
    assert list_managed(host) == {"lan0"}
    assert "Reloading NetworkManager" in output

    host.run("weave reset", timeout=300)
    assert host.run("ls /etc/NetworkManager/conf.d") == ""
    assert count_reloads(host) == 1
