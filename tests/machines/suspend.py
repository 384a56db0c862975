"""Suspends an emulated amd64 machine to RAM."""

from __future__ import annotations

import socket
from contextlib import contextmanager

from tests.lab.helpers.checks import until

#: Registers of the PC's real-time clock.
_MINUTES = 2
_HOURS = 4


@contextmanager
def suspended_for_an_hour(machine):
    """Suspend the machine during the block. The kernel measures the time by its real-time clock."""
    machine.run(
        "systemd-run --on-active=2 --timer-property=AccuracySec=1ms sh -c 'echo mem >/sys/power/state'"
    )
    with socket.socket(socket.AF_UNIX) as monitor:
        monitor.settimeout(60)
        monitor.connect(str(machine.monitor))
        _read_to_prompt(monitor)
        _set_clock(monitor, _MINUTES, 0)
        _set_clock(monitor, _HOURS, 1)
        until(lambda: "suspended" in _ask(monitor, "info status"), 300, f"{machine.name} is suspended")
        yield
        _set_clock(monitor, _HOURS, 2)
        _ask(monitor, "system_wakeup")


def _set_clock(monitor, register, value):
    _ask(monitor, f"o /b 0x70 {register}")
    _ask(monitor, f"o /b 0x71 {value}")


def _ask(monitor, command):
    monitor.sendall(f"{command}\n".encode())
    return _read_to_prompt(monitor)


def _read_to_prompt(monitor):
    text = ""
    while not text.endswith("(qemu) "):
        received = monitor.recv(65536)
        assert received, "QEMU has exited"
        text += received.decode()
    return text
