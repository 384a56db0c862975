"""Checks shared by the machine tests."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once
from tests.machines.machine import Machine

SETTLE_S: Final = 300.0
Host = Machine | LabHost
#: Setting another key ends WireGuard's sessions, and the next packet starts a new one.
_END_SESSIONS: Final = """set -e
key=$(wg show weave-wg private-key)
wg set weave-wg private-key <(wg genkey)
wg set weave-wg private-key <(echo "$key")
"""


def find_problems(machine: Machine) -> Mapping[str, str]:
    """Map the code of each doctor finding, other than ok and note, to its fix."""
    findings = json.loads(machine.sh("weave doctor -o json").stdout)["data"]["findings"]
    return {
        finding["code"]: finding["mend"] for finding in findings if finding["verdict"] not in ("ok", "note")
    }


def wait_for_ping(host: Host, ping: str) -> None:
    """Retry the ping until it succeeds; routes and names may still be propagating."""
    until(lambda: host.sh(ping).status == 0, SETTLE_S, f"{host.name}: {ping}")


def run_on_all(hosts: Sequence[Host], command: str) -> list[str]:
    return at_once(*(partial(host.run, command, timeout=600) for host in hosts))


def set_br_netfilter(machines: Sequence[Machine], is_on: bool) -> None:
    run_on_all(machines, f"sysctl net.bridge.bridge-nf-call-{{ip,ip6}}tables={is_on:d}")


def wait_for_overlay(machines: Sequence[Machine], overlay: str | None) -> None:
    """Wait until two machines are connected with this overlay or, with None, not directly."""

    def find_overlay(machine: Machine, other: Machine) -> str | None:
        result = machine.sh("curl -fsS -H 'Accept: application/json' 127.0.0.1:6784/report")
        if result.status != 0:
            return "unknown"  # the router is starting
        for connection in json.loads(result.stdout)["Router"]["Connections"]:
            if connection["Address"].startswith(f"{other.ip}:") and connection["State"] == "established":
                return (connection["Attrs"] or {}).get("name", "")
        return None

    one, two = machines
    until(
        lambda: find_overlay(one, two) == find_overlay(two, one) == overlay, SETTLE_S, f"{overlay=}", every=2
    )


def renew_wireguard_session(machines: Sequence[Machine]) -> None:
    """Prepare for a check in which no packet may be lost.

    The initiator renews a session after 120 s, and the other end drops its packets after 180 s. A busy
    machine's clock runs at a third of the speed, so in an old session the second can happen first.
    """
    machines[0].run(_END_SESSIONS)
    wait_for_overlay(machines, "wireguard")
