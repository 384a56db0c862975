"""WireGuard encryption between hosts with a password. The hosts are namespaces of one virtual machine.

A virtual machine is used because the test machine's kernel may lack WireGuard.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.lab.harness.hosts import Lab
from tests.machines.machine import WITHOUT_DOCKER, Machine
from tests.machines.matrix import DEBIAN_12, DEBIAN_13, DEBIAN_UNSTABLE, Row
from tests.short_run import mark_others_full

_HERE: Final = Path(__file__).parent
_REPOSITORY: Final = _HERE.parents[1]
#: Copied into the machine and run there.
_FILES: Final = (
    _REPOSITORY / "tests/kernel/harness/namespaces.py",
    _REPOSITORY / "tests/kernel/harness/forged_frames.py",
    *sorted((_HERE / "wireguard").glob("*.py")),
)
_OLDEST: Final = Row(userland=DEBIAN_12, kernel="bullseye", firewall="none")
_USUAL: Final = Row(userland=DEBIAN_12, kernel="bookworm", firewall="none")
_NEWEST: Final = Row(userland=DEBIAN_UNSTABLE, kernel="sid", firewall="none")
_ROWS: Final = (_OLDEST, _USUAL, Row(userland=DEBIAN_13, kernel="trixie", firewall="none"), _NEWEST)
_SHORTCUT_ROWS: Final = (_OLDEST, Row(userland=DEBIAN_12, kernel="sid", firewall="none"))
#: The scenarios that share a machine, and their row in a short run.
_GROUPS: Final = {
    "ipv4": (("switching", "guards", "reconnecting"), _OLDEST),
    "ipv6": (("families",), _NEWEST),
    "revoke4": (("revoking",), _USUAL),
    "revoke6": (("revoking ipv6",), _OLDEST),
}


@pytest.fixture
def machine(row: Row, lab: Lab) -> Iterator[Machine]:
    with Machine(row, lab, is_isolated=True, boot_options=WITHOUT_DOCKER) as guest:
        guest.copy_in(_FILES, "/run/scenarios")
        yield guest


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize(
    ("group", "row"),
    [
        case
        for group, (_, short_row) in _GROUPS.items()
        for case in mark_others_full([(group, row) for row in _ROWS], (group, short_row))
    ],
    ids=str,
)
def test_wireguard_encrypts_between_hosts_with_a_password(machine: Machine, group: str) -> None:
    scenarios, _ = _GROUPS[group]
    for scenario in scenarios:
        _run_scenario(machine, scenario)


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("row", mark_others_full(_SHORTCUT_ROWS, _SHORTCUT_ROWS[1]), ids=str)
def test_the_shortcut_leads_into_wireguard(machine: Machine) -> None:
    _run_scenario(machine, "shortcut")


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("row", [_USUAL], ids=str)
def test_a_stall_and_a_new_address_are_only_delays(machine: Machine) -> None:
    _run_scenario(machine, "stalling")


def _run_scenario(machine: Machine, scenario: str) -> None:
    command = f"cd /run/scenarios && python -m tests.machines.wireguard.{scenario}"
    sys.stdout.write(f"{machine.run(command, timeout=3600)}\n")
