"""An exposed host reaches containers by name through systemd-resolved, with nss-mdns and Avahi installed."""

from __future__ import annotations

from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S, Host, find_problems
from tests.machines.machine import Machine
from tests.machines.matrix import DEBIAN_12_RESOLVED, Row

_LAUNCH_S: Final = 900.0
_STUB: Final = "/run/systemd/resolve/stub-resolv.conf"
_SERVER: Final = "busybox sh -c 'echo hello >/index.html; httpd -f'"
_API: Final = "http://api.shop.weave.local"


def wait_for_page(host: Host, url: str) -> None:
    until(
        lambda: host.sh(f"curl -sS -m 20 {url}").stdout == "hello\n",
        SETTLE_S,
        f"{host.name} gets {url}",
        every=2,
    )


def start_shop(machine: Machine, peer: LabHost) -> None:
    machine.run(f"ln -sf {_STUB} /etc/resolv.conf; systemctl is-active systemd-resolved avahi-daemon")
    assert "mdns4_minimal [NOTFOUND=return]" in machine.run("cat /etc/nsswitch.conf")
    peer.run("weave launch --encrypt && weave network create shop", timeout=_LAUNCH_S)
    peer.run(f"docker run -d --init --net=shop --network-alias api --name replica {_SERVER}")
    machine.run(f"weave launch --join {peer.run('weave invite -q')}", timeout=_LAUNCH_S)
    until(lambda: "shop" in machine.run("weave network ls"), SETTLE_S, "the machine knows the network")


def find_fixes(machine: Machine) -> list[str]:
    return [fix for code, fix in find_problems(machine).items() if code.startswith("expose.")]


@pytest.mark.timeout(2 * 3600)
@pytest.mark.parametrize(
    "row", [Row(userland=DEBIAN_12_RESOLVED, kernel="bookworm", firewall="legacy")], ids=str
)
def test_names_resolve_before_and_after_a_reboot(machine: Machine, peer: LabHost) -> None:
    start_shop(machine, peer)
    peer.run(f"docker run -d --init --net=weave --name web {_SERVER}")
    resolv_conf = machine.run("cat /etc/resolv.conf")
    assert machine.sh(f"curl -m 20 {_API}").status != 0

    result = machine.sh("weave expose --network shop")
    assert (result.status, result.stderr) == (0, "")
    assert "~weave.local" in machine.run("resolvectl domain")
    assert machine.run("resolvectl default-route | grep weaveex").endswith("no")
    machine.run("weave expose")
    assert machine.run("resolvectl dns weave").endswith(":")
    machine.run("weave expose --dns")

    def check_names() -> None:
        for url in (_API, "http://web.weave.local"):
            wait_for_page(machine, url)

    check_names()
    machine.run("systemctl restart systemd-resolved systemd-networkd")
    check_names()
    machine.reboot()
    check_names()
    assert machine.run("cat /etc/resolv.conf") == resolv_conf

    machine.run("docker stop weaveplugin && resolvectl revert weave")
    (fix,) = find_fixes(machine)
    machine.run(fix)
    check_names()
    machine.run("docker start weaveplugin")

    # Configured like this, nss-mdns takes all of .local.
    machine.run("sed -i s/mdns4_minimal/mdns4/ /etc/nsswitch.conf; echo .local >/etc/mdns.allow")
    assert machine.sh("getent ahostsv4 api.shop.weave.local").status != 0
    assert "Remove [NOTFOUND=return] after mdns4" in machine.run("weave expose --network shop 2>&1")
    machine.run(r"sed -i 's/\[NOTFOUND=return\]//' /etc/nsswitch.conf")
    wait_for_page(machine, _API)

    machine.run("weave hide")
    assert machine.run("resolvectl dns weave").endswith(":")
    machine.run("weave reset --force", timeout=_LAUNCH_S)
    assert "weave" not in machine.run("resolvectl status")
