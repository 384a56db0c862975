"""A whole machine under QEMU, with its own kernel and systemd, on the lab's switch beside lab hosts."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
import time
import uuid
from pathlib import Path
from typing import Any, Final

from tests.lab.hosts import Lab
from tests.lab.shell import CommandFailed, Result
from tests.machines import disks, kernels
from tests.machines.matrix import Row

#: Nothing here takes less than ten times as long as on the machine that runs it.
_PATIENCE_S: Final = 600.0
_BOOT_S: Final = 900.0
_MEMORY: Final = "2G"


class MachineBroken(Exception):
    """The machine does not boot or does not answer; says what its console shows."""


class Machine:
    """One Docker host, `name` (host1) with the address `ip` on the lab's switch.

    `sh`, `run` and what they raise are those of a LabHost. Use as a context manager: nothing stays.
    """

    def __init__(
        self,
        row: Row,
        lab: Lab,
        number: int = 1,
        *,
        is_alone: bool = False,
        boot_options: tuple[str, ...] = (),
    ) -> None:
        """`is_alone`: it talks to nobody outside, so its clock may skip the time in which it only waits."""
        self.row = row
        self.name = f"host{number}"
        self.number = number
        self.ip = lab.switch.address(number)
        self.console: Path = lab.slot.directory / f"{self.name}.console"
        self._lab = lab
        self._is_alone = is_alone
        self._boot_options = boot_options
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
        """Switch it on, on a fresh disk, and wait until it has booted. Raises MachineBroken."""
        self._power_on(disks.prepare(self.row.userland))
        self._wait_for_boot()

    def end(self) -> None:
        """Pull the plug and throw the disk away."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
        if self._agent is not None:
            self._agent.close()
            self._agent = None
        self._socket.unlink(missing_ok=True)
        self._lab.switch.detach(self.number)

    def sh(self, command: str, *, timeout: float = _PATIENCE_S, stdin: str = "") -> Result:
        """Type a command into this machine's shell as root; any exit status is an answer.

        Raises CommandFailed when it is not done after `timeout` seconds; it is killed then.
        """
        self._ask(command, timeout, stdin)
        deadline = time.monotonic() + timeout + _PATIENCE_S
        answer = self._receive(deadline)
        while answer.get("number") != self._requests:
            if "boot" in answer:
                raise MachineBroken(f"{self.name} booted while this ran: {command}\n{self.screen()}")
            answer = self._receive(deadline)
        result = Result(
            host=self.name,
            command=command,
            stdout=answer["stdout"],
            stderr=answer["stderr"],
            status=answer["status"],
        )
        if answer["timed_out"]:
            raise CommandFailed(f"not done after {timeout:g} s: {result}")
        return result

    def run(self, command: str, *, timeout: float = _PATIENCE_S, stdin: str = "") -> str:
        """Type a command that must succeed; what it printed, right-stripped. Raises CommandFailed."""
        result = self.sh(command, timeout=timeout, stdin=stdin)
        if result.status != 0:
            raise CommandFailed(str(result))
        return result.stdout.rstrip()

    def reboot(self) -> None:
        """Shut down in good order and boot again, on the same disk. Raises MachineBroken."""
        self._ask("systemctl --no-block reboot", _PATIENCE_S)  # its answer may be cut off
        self._wait_for_boot()

    def screen(self, lines: int = 30) -> str:
        """The end of what the kernel and systemd have written to the console."""
        written = self.console.read_text(errors="replace") if self.console.exists() else ""
        return "\n".join(written.splitlines()[-lines:])

    def describe(self) -> str:
        """What one wants to see of the machine when a test has failed."""
        questions = (
            "uname -r; systemctl --failed --no-legend",
            "docker ps -a",
            "docker logs --tail 40 weave",
            "docker logs --tail 40 weaveplugin",
            "weave status connections",
            "journalctl --no-pager -n 30 -u docker -u weave-router -u weave-plugin",
        )
        try:
            return "\n".join(str(self.sh(question)) for question in questions) + f"\n{self.screen()}"
        except (CommandFailed, MachineBroken, OSError) as error:
            return f"{error}\n{self.screen()}"

    def _power_on(self, disk: Path) -> None:
        """Start QEMU and connect to the agent."""
        kernel = kernels.prepare(self.row.kernel)
        card = self._lab.switch.attach_tap(self.number)
        settings = self._settings(
            "console=ttyS0", "panic=-1", "mitigations=off",
            "DISK=/dev/vda", "MODULES=/dev/vdb", "AGENT=/dev/virtio-ports/agent",
        )  # fmt: skip
        command = [
            *("ip", "netns", "exec", self._lab.switch.namespace),
            *("setpriv", "--pdeathsig", "KILL"),
            *("qemu-system-x86_64", "-nodefaults", "-display", "none", "-no-user-config"),
            # Its clock counts instructions, so that no time limit ends early when others use the processor.
            *("-accel", "tcg,thread=single"),
            *("-icount", f"shift=2,sleep={'off' if self._is_alone else 'on'}"),
            *("-cpu", "Nehalem,+rdrand", "-smp", "1", "-m", _MEMORY),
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
        ]
        with open(self.console.with_suffix(".qemu"), "ab") as log:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # Where it keeps what is written to the disk.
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
            f"ip={self.ip}::{gateway}:255.255.255.0::eth0:none",
            *(f"NAMESERVER={gateway}", f"FIREWALL={self.row.firewall}"),
            *(["security=selinux"] if self.row.userland.selinux else []),
            *self._boot_options,
            *more,
        ]

    def _ask(self, command: str, timeout: float, stdin: str = "") -> None:
        self._requests += 1
        request = {
            "number": self._requests,
            # Hosts whose clocks differ by minutes do not connect, and that of a busy machine is slow.
            "command": f"date --set=@{time.time():.3f} >/dev/null; {command}",
            "stdin": stdin,
            "timeout": timeout,
            "env": self._environment,
        }
        self._send(request)

    def _connect(self) -> None:
        deadline = time.monotonic() + _PATIENCE_S
        self._agent = socket.socket(socket.AF_UNIX)
        while True:
            try:
                self._agent.connect(str(self._socket))
                return
            except OSError as error:
                assert self._process is not None
                if self._process.poll() is not None or time.monotonic() > deadline:
                    log = self.console.with_suffix(".qemu").read_text()
                    raise MachineBroken(f"QEMU did not start: {log}") from error
                time.sleep(0.05)

    def _wait_for_boot(self) -> None:
        """Until all services have started or failed."""
        deadline = time.monotonic() + _BOOT_S
        while "boot" not in self._receive(deadline):
            pass
        self.sh("systemctl is-system-running --wait", timeout=_BOOT_S)

    def _send(self, message: dict[str, Any]) -> None:
        assert self._agent is not None, f"{self.name} is switched off"
        self._agent.settimeout(_PATIENCE_S)
        self._agent.sendall(json.dumps(message).encode() + b"\n")

    def _receive(self, deadline: float) -> dict[str, Any]:
        """The next message of the agent. Raises MachineBroken."""
        assert self._agent is not None, f"{self.name} is switched off"
        while b"\n" not in self._received:
            self._agent.settimeout(max(0.1, deadline - time.monotonic()))
            try:
                received = self._agent.recv(1 << 20)
            except TimeoutError as error:
                raise MachineBroken(f"{self.name} does not answer:\n{self.screen()}") from error
            if not received:
                raise MachineBroken(f"{self.name} is gone:\n{self.screen()}")
            self._received += received
        line, _, self._received = self._received.partition(b"\n")
        with contextlib.suppress(json.JSONDecodeError):  # a line that a shutdown cut off
            message: dict[str, Any] = json.loads(line)
            return message
        return {}
