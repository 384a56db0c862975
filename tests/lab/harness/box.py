"""The virtual hardware of a lab host: namespaces, disk and power switch."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.lab.harness import disks
from tests.lab.harness.slots import Slot, remove_cgroups, thaw_cgroups
from tests.lab.harness.switch import Switch

_BOOT: Final = Path(__file__).with_name("boot.sh")
_REPOSITORY: Final = Path(__file__).resolve().parents[3]


class BoxError(Exception):
    """The namespaces of a host could not be set up."""


class Box:
    """Network, mount, pid, uts and ipc namespaces held by one init, on a disk that outlives them."""

    def __init__(self, slot: Slot, switch: Switch, number: int, shared: Path | None = None) -> None:
        """shared: a directory of this machine that must be visible in the box."""
        self.name = f"host{number}"
        self.unique_name = f"{slot.prefix}-host{number}"
        self.disk = slot.directory / self.name
        self.init: int | None = None
        self.inner: int | None = None
        """PID, inside the box, of a process whose namespaces commands also enter."""
        self._slot = slot
        self._switch = switch
        self._number = number
        self._shared = shared
        self._holder: subprocess.Popen[bytes] | None = None

    @property
    def ip(self) -> str:
        """Its address on the switch."""
        return self._switch.address(self._number)

    def beside(self, number: int) -> Box:
        """Return another box on the same switch, powered off."""
        return Box(self._slot, self._switch, number, self._shared)

    @property
    def is_on(self) -> bool:
        """Whether the box is switched on."""
        return self.init is not None

    def switch_on(self) -> None:
        """Create the namespaces, using the existing disk if any. Raises BoxError."""
        disks.insert(self.disk)
        self._switch.create_namespace(self.unique_name)
        self._switch.attach(self._number, self.unique_name)
        # May be inherited as 1; a fresh host has 0, and only then does dockerd set FORWARD's policy to DROP.
        in_network = ["ip", "netns", "exec", self.unique_name]
        subprocess.run([*in_network, "sysctl", "-qw", "net.ipv4.ip_forward=0"], check=True)
        log = self.disk / "boot.log"
        with open(log, "ab") as errors:
            self._holder = subprocess.Popen(
                [
                    *("nsenter", f"--net=/run/netns/{self.unique_name}"),
                    *("unshare", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child=KILL"),
                    *("bash", str(_BOOT), str(self.disk), self.name, f"{self._switch.subnet}.254"),
                    *_paths_to_keep(self._shared),
                ],
                stdin=subprocess.PIPE,  # the box exits when this pipe closes, so it dies with this process
                stdout=subprocess.PIPE,
                stderr=errors,
                start_new_session=True,
            )
        assert self._holder.stdout is not None
        with self._holder.stdout as pipe:
            fields = pipe.readline().split()
        self._slot.remember(self._holder.pid)
        if fields[:1] != [b"ready"]:
            raise BoxError(f"{self.name} did not start: {log.read_text().strip()}")
        self.init = int(fields[1])
        self._slot.remember(self.init)

    def switch_off(self) -> None:
        """Cut the power: kill all processes and delete the namespaces. The disk is kept."""
        if self.init is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.init, signal.SIGKILL)
            thaw_cgroups(self.unique_name)
            self.init = self.inner = None
        if self._holder is not None:
            self._holder.wait()
            if self._holder.stdin is not None:
                self._holder.stdin.close()
            self._holder = None
        self._switch.detach(self._number)
        subprocess.run(["ip", "netns", "delete", self.unique_name], check=False, capture_output=True)
        remove_cgroups(self.unique_name)

    def erase(self) -> None:
        """Delete the disk. The box must be powered off."""
        disks.erase(self.disk)

    def entry(self) -> list[str]:
        """The prefix that runs a command inside the box. Raises BoxError if it is powered off."""
        if self.init is None:
            raise BoxError(f"{self.name} is switched off")
        command = ["nsenter", "-t", str(self.init), "-m", "-n", "-u", "-i", "-p"]
        return (
            command if self.inner is None else [*command, "nsenter", "-t", str(self.inner), "-m", "-p", "-C"]
        )

    def outside(self, path: str) -> Path:
        """Translate a path inside the box to a path on this machine."""
        if self.inner is not None and path.startswith("/proc"):  # systemd has process IDs of its own
            path = f"/proc/{self.inner}/root{path}"
        return Path(f"/proc/{self.init}/root{path}")


def _paths_to_keep(shared: Path | None) -> Iterable[str]:
    """Directories that must stay visible although the host mounts its own /tmp and /run."""
    needed = {_REPOSITORY, Path(sys.prefix), Path(sys.base_prefix), shared or _REPOSITORY}
    return sorted(str(path) for path in needed if path.parts[1] in ("tmp", "run"))
