"""Print how many milliseconds weave takes to protect a new container, and to undo changes. Run on the host.

    python -m tests.bench.repair_delays COUNT

Each line is a JSON object with one measurement of each delay. It needs the created network `shop`.
"""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.host.devices.port_guard import ISOLATED, has_flag, is_guarded
from weave_cli.host.firewall.gateway_isolation import is_isolation_complete, remove_isolation
from weave_cli.host.netlink.links import get_link, list_links

_POLL_S: Final = 0.002
_LIMIT_S: Final = 60.0
#: The router checks the firewall at most once a second.
_PAUSE_S: Final = 2.0
_RUN: Final = "docker run -d --init --name probe --net=shop busybox sleep 1d"
_HAS_NAME: Final = "curl -s 127.0.0.1:6784/status/dns | grep -q ^probe"
_HAS_FILTER: Final = "tc filter show dev weave-tap egress | grep -q bpf"
_JUMP: Final = "INPUT -j WEAVE-INPUT"
_LARGER_GUEST: Final = (
    "ip link add probe0 mtu 1500 master weave up type veth"
    " peer name probe1 mtu 1500 netns $(docker inspect -f '{{.State.Pid}}' probe)"
)


def _succeeds(command: str) -> bool:
    return subprocess.run(command, shell=True, capture_output=True, check=False).returncode == 0


def _run(command: str) -> None:
    subprocess.run(command, shell=True, capture_output=True, check=True)


def _time(change: str | Callable[[], None], is_done: Callable[[], object]) -> float:
    """The time from the end of a command or function until the condition holds."""
    time.sleep(_PAUSE_S)
    _run(change) if isinstance(change, str) else change()
    began = time.monotonic()
    while not is_done():
        if time.monotonic() > began + _LIMIT_S:
            raise TimeoutError(f"nothing has followed: {change}")
        time.sleep(_POLL_S)
    return (time.monotonic() - began) * 1000


def _measure() -> dict[str, float]:
    delays = {"name of a new container": _time(_RUN, partial(_succeeds, _HAS_NAME))}
    gateway = socket.if_nametoindex(DOCKER_GATEWAY_BRIDGE)
    port = [link.name for link in list_links() if link.master == gateway][-1]
    delays |= {
        "isolation of a port": _time(
            f"bridge link set dev {port} isolated off", lambda: has_flag(get_link(port), ISOLATED)
        ),
        "guard of a new port": _time(_LARGER_GUEST, lambda: is_guarded(get_link("probe0"))),
        "MTU of a container": _time("ip link set probe0 mtu 1600", lambda: get_link("probe0").mtu < 1500),
        "firewall rule": _time(f"iptables -D {_JUMP}", partial(_succeeds, f"iptables -C {_JUMP}")),
        "gateway's nftables rule": _time(remove_isolation, is_isolation_complete),
        "tc filter": _time("tc qdisc del dev weave-tap clsact", partial(_succeeds, _HAS_FILTER)),
    }
    _run("docker rm -f probe")
    return delays


if __name__ == "__main__":
    for _ in range(int(sys.argv[1])):
        print(json.dumps(_measure()))
