"""A QEMU machine with its own kernel and systemd, attached to the lab's switch."""

from __future__ import annotations

import base64
import contextlib
import io
import json
import logging
import os
import socket
import subprocess
import tarfile
import time
import uuid
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from tests.lab.harness.hosts import Lab
from tests.lab.harness.shell import CommandError, Result
from tests.machines import disks, kernels
from tests.machines.matrix import Row

log = logging.getLogger(__name__)

#: Everything takes at least ten times as long under emulation.
_TIMEOUT_S: Final = 600.0
_BOOT_S: Final = 900.0
_MEMORY: Final = "2G"
_REPOSITORY: Final = Path(__file__).parents[2]

#: Boot options that save the time for Docker's start.
WITHOUT_DOCKER: Final = tuple(
    f"systemd.mask={unit}" for unit in ("docker.service", "docker.socket", "containerd.service")
)


class MachineError(Exception):
    """The machine did not boot or respond. The message includes its console output."""


class Machine:
    """One Docker host, `name` (host1) with the address `ip` on the lab's switch.

    `sh` and `run` behave like those of LabHost. Use as a context manager, which cleans up on exit.
    """

    def __init__(
        self,
        row: Row,
        lab: Lab,
        number: int = 1,
        *,
        is_isolated: bool = False,
        boot_options: tuple[str, ...] = (),
        cpu: str = "",
        instruction_ns: int = 4,
    ) -> None:
        """`is_isolated`: the machine has no external peers, so its clock may skip idle time.

        `cpu`: QEMU's model. `instruction_ns`: what an instruction takes on the clock, a power of two.
        """
        self.row = row
        self.name = f"host{number}"
        self.number = number
        self.ip = lab.switch.address(number)
        self.console: Path = lab.slot.directory / f"{self.name}.console"
        self.monitor: Path = lab.slot.directory / f"{self.name}.monitor"
        #: How far its system time is ahead of the real time, from the next command on.
        self.clock_offset_s = 0.0
        self._lab = lab
        self._machine_id = uuid.uuid4().hex
        self._is_isolated = is_isolated
        self._boot_options = boot_options
        self._cpu = cpu or row.userland.architecture.cpu
        self._clock_shift = instruction_ns.bit_length() - 1
        self._environment = lab.environment() | {"PATH": "/opt/weave/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        self._socket = lab.slot.directory / f"{self.name}.agent"
        self._agent: socket.socket | None = None
        self._received = b""
        self._requests = 0
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Machine:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def start(self) -> None:
        """Power on with a fresh disk and wait for the boot to finish. Raises MachineError."""
        self._power_on(disks.prepare(self.row.userland))
        self._wait_for_boot()

    def end(self) -> None:
        """Power off and discard the disk."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
        if self._agent is not None:
            self._agent.close()
            self._agent = None
        self._socket.unlink(missing_ok=True)
        self.monitor.unlink(missing_ok=True)
        self._lab.switch.detach(self.number)

    def sh(self, command: str, *, timeout: float = _TIMEOUT_S, stdin: str = "") -> Result:
        """Run a shell command as root and return its result, whatever the exit status.

        Kills the command and raises CommandError after `timeout` seconds.
        """
        log.info("%s$ %s", self.name, command)
        self._send_command(command, timeout, stdin)
        deadline = time.monotonic() + timeout + _TIMEOUT_S
        response = self._receive(deadline)
        while response.get("number") != self._requests:
            if "boot" in response:
                raise MachineError(f"{self.name} rebooted while running: {command}\n{self.console_tail()}")
            response = self._receive(deadline)
        result = Result(
            host=self.name,
            command=command,
            stdout=response["stdout"],
            stderr=response["stderr"],
            status=response["status"],
        )
        if response["timed_out"]:
            raise CommandError(f"timed out after {timeout:g} s: {result}")
        return result

    def run(self, command: str, *, timeout: float = _TIMEOUT_S, stdin: str = "") -> str:
        """Run a command that must succeed and return its right-stripped stdout. Raises CommandError."""
        result = self.sh(command, timeout=timeout, stdin=stdin)
        if result.status != 0:
            raise CommandError(str(result))
        return result.stdout.rstrip()

    def copy_in(self, files: Iterable[Path], target: str) -> None:
        """Copy files of this repository to the same relative paths in the directory `target`."""
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w:gz") as tar:
            for file in files:
                tar.add(file, file.relative_to(_REPOSITORY))
        encoded = base64.b64encode(archive.getvalue()).decode()
        self.run(f"mkdir -p {target} && base64 -d | tar -xzm -C {target}", stdin=encoded)

    def reboot(self) -> None:
        """Reboot cleanly, keeping the disk. Raises MachineError."""
        self._send_command("systemctl --no-block reboot", _TIMEOUT_S)  # the response may be cut off
        self._wait_for_boot()

    def console_tail(self, lines: int = 30) -> str:
        """Return the last lines of the console."""
        written = self.console.read_text(errors="replace") if self.console.exists() else ""
        return "\n".join(written.splitlines()[-lines:])

    def describe(self) -> str:
        """Collect diagnostics for a failed test."""
        commands = (
            "uname -r; systemctl --failed --no-legend",
            "docker ps -a",
            "docker logs --tail 40 weave",
            "docker logs --tail 40 weaveplugin",
            "weave status connections",
            "journalctl --no-pager -n 30 -u docker -u weave-router -u weave-plugin",
        )
        try:
            return "\n".join(str(self.sh(command)) for command in commands) + f"\n{self.console_tail()}"
        except (CommandError, MachineError, OSError) as error:
            return f"{error}\n{self.console_tail()}"

    def _power_on(self, disk: Path) -> None:
        """Start QEMU and connect to the agent."""
        architecture = self.row.userland.architecture
        kernel = kernels.prepare(self.row.kernel, architecture)
        card = self._lab.switch.attach_tap(self.number)
        settings = self._settings(
            f"console={architecture.console}", "panic=-1", "mitigations=off",
            "norandmaps",  # lets QEMU reuse translated code in new processes, which then start sooner
            "DISK=/dev/vda", "MODULES=/dev/vdb", "AGENT=/dev/virtio-ports/agent",
        )  # fmt: skip
        command = [
            *("ip", "netns", "exec", self._lab.switch.namespace),
            *("setpriv", "--pdeathsig", "KILL"),
            *(f"qemu-system-{architecture.machine}", "-machine", architecture.board),
            *("-nodefaults", "-display", "none", "-no-user-config"),
            # The clock counts instructions, so that load on the test machine cannot cause timeouts.
            *("-accel", "tcg,thread=single"),
            *("-icount", f"shift={self._clock_shift},sleep={'off' if self._is_isolated else 'on'}"),
            *("-cpu", self._cpu, "-smp", "1", "-m", _MEMORY),
            *("-uuid", str(uuid.uuid4())),
            *("-kernel", str(kernel.image), "-initrd", str(kernel.initrd), "-append", " ".join(settings)),
            *("-drive", f"file={disk},if=virtio,format=raw,snapshot=on,cache=unsafe,file.locking=off"),
            *("-drive", f"file={kernel.modules},if=virtio,format=raw,readonly=on"),
            *("-netdev", f"tap,id=card,ifname={card},script=no,downscript=no"),
            *(
                "-device",
                f"virtio-net-pci,netdev=card,mac={self._lab.switch.hardware_address(self.number)},romfile=",
            ),
            *("-chardev", f"socket,id=agent,path={self._socket},server=on,wait=off"),
            *("-device", "virtio-serial-pci", "-device", "virtserialport,chardev=agent,name=agent"),
            *("-device", "virtio-rng-pci"),
            *("-serial", f"file:{self.console}"),
            *("-monitor", f"unix:{self.monitor},server=on,wait=off"),
        ]
        with open(self.console.with_suffix(".qemu"), "ab") as log:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # QEMU keeps the disk snapshot there.
                env={**os.environ, "TMPDIR": str(self._lab.slot.directory)},
                start_new_session=True,
            )
        self._lab.slot.remember(self._process.pid)
        self._connect()

    def _settings(self, *more: str) -> list[str]:
        """The kernel's command line."""
        gateway = f"{self._lab.switch.subnet}.254"
        return [
            *("quiet", "net.ifnames=0", "systemd.show_status=0", f"systemd.hostname={self.name}"),
            f"systemd.machine_id={self._machine_id}",
            f"ip={self.ip}::{gateway}:255.255.255.0::eth0:none",
            *(f"NAMESERVER={gateway}", f"FIREWALL={self.row.firewall}"),
            *(["security=selinux"] if self.row.userland.selinux else []),
            *self._boot_options,
            *more,
        ]

    def _send_command(self, command: str, timeout: float, stdin: str = "") -> None:
        self._requests += 1
        request = {
            "number": self._requests,
            # Hosts whose clocks differ by minutes do not connect, and a busy machine's clock lags.
            "command": f"date --set=@{time.time() + self.clock_offset_s:.3f} >/dev/null; {command}",
            "stdin": stdin,
            "timeout": timeout,
            "env": self._environment,
        }
        self._send(request)

    def _connect(self) -> None:
        deadline = time.monotonic() + _TIMEOUT_S
        self._agent = socket.socket(socket.AF_UNIX)
        while True:
            try:
                self._agent.connect(str(self._socket))
                return
            except OSError as error:
                assert self._process is not None
                if self._process.poll() is not None or time.monotonic() > deadline:
                    log = self.console.with_suffix(".qemu").read_text()
                    raise MachineError(f"QEMU did not start: {log}") from error
                time.sleep(0.05)

    def _wait_for_boot(self) -> None:
        """Wait until all services have started or failed."""
        deadline = time.monotonic() + _BOOT_S
        while "boot" not in self._receive(deadline):
            pass
        self.sh("systemctl is-system-running --wait", timeout=_BOOT_S)

    def _send(self, message: dict[str, Any]) -> None:
        assert self._agent is not None, f"{self.name} is switched off"
        self._agent.settimeout(_TIMEOUT_S)
        self._agent.sendall(json.dumps(message).encode() + b"\n")

    def _receive(self, deadline: float) -> dict[str, Any]:
        """Return the agent's next message. Raises MachineError."""
        assert self._agent is not None, f"{self.name} is switched off"
        while b"\n" not in self._received:
            self._agent.settimeout(max(0.1, deadline - time.monotonic()))
            try:
                received = self._agent.recv(1 << 20)
            except TimeoutError as error:
                raise MachineError(f"{self.name} does not respond:\n{self.console_tail()}") from error
            if not received:
                raise MachineError(f"{self.name} has exited:\n{self.console_tail()}")
            self._received += received
        line, _, self._received = self._received.partition(b"\n")
        with contextlib.suppress(json.JSONDecodeError):  # a line that a shutdown cut off
            message: dict[str, Any] = json.loads(line)
            return message
        return {}


@contextlib.contextmanager
def booted(lab: Lab, *rows: Row, boot_options: tuple[str, ...] = ()) -> Iterator[list[Machine]]:
    """Boot a machine for each row at the same time, as host1, host2 and so on."""
    machines = [
        Machine(row, lab, number, boot_options=boot_options) for number, row in enumerate(rows, start=1)
    ]
    try:
        # Not in threads, because QEMU is killed when the thread that started it ends.
        for machine in machines:
            machine._power_on(disks.prepare(machine.row.userland))
        for machine in machines:
            machine._wait_for_boot()
        yield machines
    finally:
        for machine in machines:
            machine.end()
