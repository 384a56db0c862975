"""A machine that runs as user-mode Linux, without emulation."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
from pathlib import Path
from typing import Final

from tests.lab.harness.hosts import Lab
from tests.machines import kernels
from tests.machines.machine import Machine
from tests.machines.matrix import Row

_SHUTDOWN_S: Final = 600.0


def make_machine(row: Row, lab: Lab) -> Machine:
    """Create the machine for this row, powered off."""
    return UserModeMachine(row, lab) if row.firewall == "legacy" else Machine(row, lab)


class UserModeMachine(Machine):
    """Debian's user-mode kernels have no WireGuard and no nftables for IP: rules use iptables-legacy."""

    def reboot(self) -> None:
        """Reboot cleanly, keeping the disk. Raises MachineBroken."""
        assert self._process is not None and self._agent is not None
        self._send_command("systemctl --no-block poweroff", _SHUTDOWN_S)  # the response may be cut off
        self._process.wait(_SHUTDOWN_S)
        self._agent.close()
        self._received = b""
        self._lab.switch.detach(self.number)
        self.start()

    def end(self) -> None:
        """Power off and discard the disk."""
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)  # guest processes are host processes
        super().end()

    def _power_on(self, disk: Path) -> None:
        kernel = kernels.prepare_user_mode(self.row.kernel)
        switch, directory = self._lab.switch, self._lab.slot.directory
        card = switch.attach_tap(self.number)
        ours, theirs = socket.socketpair()
        settings = self._settings("DISK=/dev/ubda", "MODULES=/dev/ubdb", "AGENT=/dev/ttyS0")
        command = [
            *("ip", "netns", "exec", switch.namespace, "env", f"LD_PRELOAD={kernel.preload}"),
            str(kernel.program),
            *("mem=2G", f"initrd={kernel.initrd}", "rw", f"umid={self._lab.slot.prefix}-{self.name}"),
            *(f"ubd0={directory}/{self.name}.cow,{disk}", f"ubd1r={kernel.modules}"),
            f"eth0=tuntap,{card},{switch.hardware_address(self.number)}",
            *("con=null", "con0=null,fd:1", "ssl=null", f"ssl0=fd:{theirs.fileno()}"),
            *settings,
        ]
        with theirs, open(self.console, "ab") as log:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                pass_fds=[theirs.fileno()],
            )
        self._lab.slot.remember(self._process.pid)
        self._agent = ours
