"""Docker hosts for tests: many on one machine, each with its own engine and shell."""

from __future__ import annotations

import contextlib
import os
import resource
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Final, Protocol

from tests.lab.harness import busybox, cleanup, disks, image_cache, slots, used_host
from tests.lab.harness.box import Box
from tests.lab.harness.engines import Engine
from tests.lab.harness.failed_joins import FailedJoins
from tests.lab.harness.shell import CommandError, Result, run_shell
from tests.lab.harness.switch import Switch
from tests.lab.harness.terminal import Terminal

#: Runs a command as a non-root user who may use Docker and can read this installation, wherever it is.
AS_DOCKER_USER: Final = (
    "setpriv --reuid=1000 --regid=1000 --groups=$(stat -c %g /var/run/docker.sock)"
    " --inh-caps=+dac_read_search --ambient-caps=+dac_read_search"
)

#: The limits of containers from Docker 29 on, as far as this machine allows them.
_OPEN_FILES: Final = f"1024:{min(524288, resource.getrlimit(resource.RLIMIT_NOFILE)[1])}"
_ENGINE_START_S: Final = 90.0
_WRAPPERS: Final = Path(__file__).with_name("bin")


class EngineStartError(Exception):
    """The engine does not respond on its socket. The message has the end of its log."""


class EngineSupervisor(Protocol):
    """Runs a host's engine instead of the lab, for example systemd."""

    def start(self, host: LabHost) -> None: ...

    def stop(self, host: LabHost) -> None: ...

    def kill(self, host: LabHost) -> None: ...

    def is_alive(self, host: LabHost) -> bool: ...


def _path(engine: Engine) -> str:
    """The PATH of a host: weave's commands first, then the engine's."""
    return os.pathsep.join((str(Path(sys.prefix) / "bin"), *engine.path))


class LabHost:
    """One Docker host: `name` (host1), `ip` on the underlay, `number` from 1."""

    def __init__(self, box: Box, number: int, ip: str, engine: Engine, env: dict[str, str]) -> None:
        self.name = box.name
        self.number = number
        self.ip = ip
        self.engine = engine
        self._box = box
        self._env = env
        self._daemon: subprocess.Popen[bytes] | None = None
        self._inner: subprocess.Popen[bytes] | None = None
        self._touched = False
        self._operators_things: used_host.OperatorsThings | None = None
        self.failed_joins = FailedJoins(box.disk / "dockerd.log")
        self.image_cache: Path | None = None
        """Where the hosts of a run share their images. None: a new host has no image of weave."""
        self.at_boot: Callable[[LabHost], None] | None = None
        """Called on each boot, before the engine starts."""
        self.engine_keeper: EngineSupervisor | None = None
        """None if the engine is a child of this process."""

    @property
    def unique_name(self) -> str:
        """A name that is unique across all labs on this machine."""
        return self._box.unique_name

    @property
    def disk(self) -> Path:
        """The directory that survives a power cycle. It also holds the lab's logs."""
        return self._box.disk

    @property
    def environment(self) -> dict[str, str]:
        """The environment of commands run on this host."""
        return self._env

    def entry(self) -> list[str]:
        """The prefix that runs a command on this host."""
        self._touched = True
        return self._box.entry()

    def outside(self, path: str) -> Path:
        """Translate a host path, including sockets and /proc, to a path on this machine."""
        self._touched = True
        return self._box.outside(path)

    def enter_also(self, process: int, child: subprocess.Popen[bytes]) -> None:
        """Make commands also enter the namespaces of `process`, until the host is powered off.

        child: the subprocess that runs it, which exits with the host.
        """
        self._box.inner = process
        self._inner = child

    @property
    def is_on(self) -> bool:
        """Whether the host is switched on."""
        return self._box.is_on

    @property
    def engine_runs(self) -> bool:
        """Whether the engine's process is alive."""
        if self.engine_keeper is not None:
            return self.engine_keeper.is_alive(self)
        return self._daemon is not None and self._daemon.poll() is None

    def sh(self, command: str, *, timeout: float = 60, stdin: str = "") -> Result:
        """Run a shell command as root and return the result, whatever its exit status.

        Kills the command and raises CommandError after `timeout` seconds.
        """
        env = self._env | used_host.VARIABLES if self._operators_things else self._env
        return run_shell(self.entry(), self.name, command, env=env, timeout=timeout, stdin=stdin)

    def run(self, command: str, *, timeout: float = 60, stdin: str = "") -> str:
        """Run a command that must succeed and return its stdout, right-stripped. Raises CommandError."""
        result = self.sh(command, timeout=timeout, stdin=stdin)
        if result.status != 0:
            raise CommandError(str(result))
        return result.stdout.rstrip()

    def terminal(self, command: str) -> Terminal:
        """Run a command on a pseudo-terminal, for interactive use."""
        return Terminal([*self.entry(), "bash", "-c", command], self._env)

    def start_engine(self, *options: str, **variables: str) -> None:
        """Start dockerd with these options and variables, and wait for it. Raises EngineStartError."""
        if self.engine_keeper is not None:
            self.engine_keeper.start(self)
        else:
            self._start_child(options, variables)
        deadline = time.monotonic() + _ENGINE_START_S
        while not self._answers():
            is_gone = self._daemon is not None and self._daemon.poll() is not None
            if is_gone or time.monotonic() > deadline:
                raise EngineStartError(f"dockerd on {self.name}:\n{self.engine_log()}")
            time.sleep(0.02)

    def _start_child(self, options: Iterable[str], variables: Mapping[str, str]) -> None:
        path = f"{_WRAPPERS}:{self._env['PATH']}"
        with open(self._box.disk / "dockerd.log", "ab") as log:
            self._daemon = subprocess.Popen(
                [
                    *self.entry(),
                    "dockerd",
                    f"--cgroup-parent=/{self._box.unique_name}",
                    "--exec-opt=native.cgroupdriver=cgroupfs",
                    f"--default-ulimit=nofile={_OPEN_FILES}",
                    *self.engine.options,
                    *options,
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**self._env, "PATH": path, **self.engine.variables, **variables},
                cwd="/",
                start_new_session=True,
            )

    def change_engine(self, engine: Engine) -> None:
        """Switch to another Docker version: the CLI immediately, the engine on its next start."""
        self.engine = engine
        self._env = self._env | {"PATH": _path(engine)}

    def stop_engine(self) -> None:
        """Stop dockerd and its containers gracefully."""
        if self.engine_keeper is not None:
            self.engine_keeper.stop(self)
            return
        self._signal_engine("kill -TERM $(cat /run/docker.pid)")

    def kill_engine(self) -> None:
        """Kill dockerd and containerd with SIGKILL. Containers keep running."""
        if self.engine_keeper is not None:
            self.engine_keeper.kill(self)
            return
        # containerd is dockerd's child and may already have gone with it.
        self._signal_engine(
            "read -r child </run/docker/containerd/containerd.pid"
            "; kill -KILL $(cat /run/docker.pid) && { kill -KILL $child || true; }"
        )

    def restart_engine(self) -> None:
        """Stop and start dockerd."""
        self.stop_engine()
        self.start_engine()

    def power_off(self) -> None:
        """Cut the power: nothing is shut down, and /run and /tmp are lost."""
        self._box.switch_off()
        for child in (self._daemon, self._inner):
            if child is not None:
                child.wait()
        self._daemon = self._inner = None

    def boot(self) -> None:
        """Switch the host on and start its engine."""
        self._box.switch_on()
        self.set_bridge_filter(self.engine.filters_bridges)
        if self._operators_things is not None:
            self._operators_things.add_to_kernel()
        if self.at_boot is not None:
            self.at_boot(self)
        self.start_engine()

    def set_bridge_filter(self, is_on: bool) -> None:
        """Act as if br_netfilter were loaded or not, until the next boot or the end of the test."""
        settings = (f"net.bridge.bridge-nf-call-{kind}tables={is_on:d}" for kind in ("arp", "ip", "ip6"))
        subprocess.run([*self.entry(), "sysctl", "-qew", *settings], check=True)

    def set_used(self, is_used: bool) -> None:
        """Add or remove the operator's things of used_host.py. The engine must run."""
        if is_used and self._operators_things is None:
            self._operators_things = used_host.OperatorsThings(self)
        elif not is_used and self._operators_things is not None:
            self._operators_things.remove()
            self._operators_things = None

    def check_operators_things(self) -> None:
        """Raise AssertionError if they have changed. They are then removed, so that later tests pass."""
        if self._operators_things is None or not self.is_on or not self._answers():
            return
        was_touched = self._touched
        changes = self._operators_things.list_changes()
        self._touched = was_touched
        if changes:
            self.set_used(False)
            raise AssertionError(
                f"the operator's things on {self.name} have changed: {changes}."
                " If the test itself does that, mark it `plain_hosts`."
            )

    def install(self) -> None:
        """Boot an empty disk for the first time and add the image `busybox:latest`."""
        disks.insert(self.disk)
        if self.image_cache is None:
            self._boot_with_busybox()
        else:
            cache = self.image_cache / "".join((self.engine.version, *self.engine.options)).replace("=", "-")
            image_cache.copy_or_build(cache, self.disk / "docker", self._build_images)
            self.boot()
        self._touched = False

    def _boot_with_busybox(self) -> None:
        self.boot()
        self.run(f"docker import --change 'CMD [\"sh\"]' {busybox.image_tar()} busybox:latest")

    def _build_images(self) -> None:
        self._boot_with_busybox()
        self.run("weave setup", timeout=300)
        self.stop_engine()
        self.power_off()

    def neighbor(self, number: int) -> LabHost:
        """Return a new host on the same network, powered on but without an engine."""
        box = self._box.beside(number)
        box.switch_on()
        return LabHost(box, number, box.ip, self.engine, self._env)

    def replace(self) -> None:
        """Replace this host with a new one that has an empty disk."""
        was_used = self._operators_things is not None
        self.power_off()
        self.at_boot = self.engine_keeper = self._operators_things = None
        self.failed_joins.before_erasing()
        self._box.erase()
        self.install()
        self.set_used(was_used)

    def engine_log(self, lines: int = 30) -> str:
        """The end of the engine's log."""
        log = self._box.disk / "dockerd.log"
        return "\n".join(log.read_text(errors="replace").splitlines()[-lines:])

    def describe(self) -> str:
        """Collect diagnostics for a failed test."""
        if not self.is_on:
            return "switched off"
        log = self._box.disk / "dockerd.log"
        commands = (
            "docker ps -a",
            "docker logs --tail 40 weave",
            "docker logs --tail 40 weaveplugin",
            "weave status connections",
            "weave status dns",
            f"tail -n 15 {log}",
            f"grep 'error getting capability' {log}",  # the driver is then unusable until Docker restarts
        )
        return "\n".join(str(self.sh(f"timeout 10 {command}")) for command in commands)

    def clean(self) -> str | None:
        """Restore the freshly installed state. Returns an error message, or None.

        A host that cannot be cleaned is replaced by a new one.
        """
        if not self._touched and self.is_on and self.engine_runs:
            return None
        try:
            error = self._try_clean()
        except (CommandError, EngineStartError, OSError) as failure:
            error = str(failure)
        if error:
            self.replace()
        self._touched = False
        return error

    def _try_clean(self) -> str | None:
        if not self.is_on:
            self.boot()
        elif not self.engine_runs:
            self.start_engine()
        error = cleanup.remove_everything(self)
        self.set_bridge_filter(self.engine.filters_bridges)
        return error

    def _signal_engine(self, command: str) -> None:
        if self._daemon is None:
            raise EngineStartError(f"no engine runs on {self.name}")
        self.run(command)
        self._daemon.wait(60)
        self._daemon = None

    def _answers(self) -> bool:
        with socket.socket(socket.AF_UNIX) as client, contextlib.suppress(OSError):
            client.settimeout(2)
            client.connect(str(self._box.outside("/run/docker.sock")))
            client.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
            return b"OK" in client.recv(4096)
        return False


class Lab:
    """Context manager for hosts on one switch, which start on first use."""

    def __init__(
        self, engine: Engine, *, mtu: int = 1500, image_cache: Path | None = None, subnet: str | None = None
    ) -> None:
        """subnet: the first three bytes of the hosts' addresses. By default, each lab has its own."""
        self._image_cache = image_cache
        self.engine = engine
        self.slot = slots.claim()
        self._hosts: dict[int, LabHost] = {}
        self._is_used = False
        self._in_test: set[LabHost] = set()
        self.variables: dict[str, str] = {}  # added to the environment of new hosts
        try:
            self.switch = Switch(self.slot.prefix, subnet or self.slot.subnet, mtu)
        except BaseException:
            self.slot.release()
            raise

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def host(self, number: int) -> LabHost:
        """Return host `number` (from 1), starting it on first use."""
        if number not in self._hosts:
            box = Box(self.slot, self.switch, number, self._image_cache)
            new_host = LabHost(box, number, self.switch.address(number), self.engine, self.environment())
            new_host.image_cache = self._image_cache
            try:
                new_host.install()
            except BaseException:
                new_host.power_off()
                raise
            self._hosts[number] = new_host
        host = self._hosts[number]
        if host not in self._in_test:
            self._in_test.add(host)
            host.set_used(self._is_used)
        return host

    def begin_test(self, *, is_used: bool) -> None:
        """Choose whether the hosts that `host` returns from now on are used or plain ones."""
        self._is_used = is_used
        self._in_test.clear()

    def check_operators_things(self) -> None:
        """Check each host of the test, even if the first has changed. Raises AssertionError."""
        with contextlib.ExitStack() as checks:
            for host in self._in_test:
                checks.callback(host.check_operators_things)

    def take_failed_joins(self) -> list[str]:
        """Return what the engines have logged about failed `Join` calls since the last call."""
        return [f"{host.name}: {line}" for host in self._hosts.values() for line in host.failed_joins.take()]

    def hosts(self, count: int) -> list[LabHost]:
        """The first `count` hosts."""
        return [self.host(number) for number in range(1, count + 1)]

    def set_families(self, host: LabHost, *families: int) -> None:
        """Give the host addresses of these IP versions only, until the test ends."""
        self.switch.set_families(host.number, host.unique_name, families)

    def set_mtu(self, host: LabHost, mtu: int) -> None:
        """Change the MTU of the host's link, until the test ends or the host reboots."""
        self.switch.set_mtu(host.number, host.unique_name, mtu)

    def cut(self, host: LabHost) -> None:
        """Disconnect the host's link."""
        self.switch.cut(host.number)

    def heal(self, host: LabHost) -> None:
        """Reconnect the host's link."""
        self.switch.heal(host.number)

    def partition(self, *groups: Iterable[LabHost]) -> None:
        """Drop all traffic between hosts of different groups, until `unblock`."""
        self.switch.partition(*([host.number for host in group] for group in groups))

    def block_udp(self, port: int, *hosts: LabHost) -> None:
        """Drop UDP packets to this port from and to the hosts (none named: all), until `unblock`."""
        self.switch.block_udp(port, *(host.number for host in hosts))

    def unblock(self) -> None:
        """End all partitions and blocks."""
        self.switch.unblock()

    def describe(self) -> dict[str, str]:
        """Collect diagnostics, by host name."""
        return {host.name: host.describe() for host in self._hosts.values()}

    def clean(self, keep: Collection[LabHost] = ()) -> list[str]:
        """Restore the network, and all started hosts except `keep`. Returns an error per failed host."""
        self.unblock()
        errors = []
        for host in self._hosts.values():
            if host.is_on:
                self.heal(host)
            if host not in keep and (error := host.clean()):
                errors.append(error)
            self.set_families(host, 4)
            self.set_mtu(host, self.switch.mtu)
        return errors

    def close(self) -> None:
        """Stop all hosts and remove their resources."""
        for host in self._hosts.values():
            host.power_off()
        self.slot.release()

    def environment(self) -> dict[str, str]:
        """The shell environment of a host, including $HOST1, $HOST2 and so on."""
        return {
            "DOCKER_CONFIG": "/run/docker-config",  # not that of the machine, which may point elsewhere
            "GOGC": "400",  # Docker's short-lived programs then exit before their first garbage collection
            "HOME": "/root",
            "LANG": "C.UTF-8",
            "PATH": _path(self.engine),
            "TERM": "dumb",
            **{f"HOST{number}": self.switch.address(number) for number in range(1, 10)},
            **{f"HOST{number}_IPV6": self.switch.address6(number) for number in range(1, 10)},
        } | self.variables
