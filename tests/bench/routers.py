"""Routers as plain processes in network namespaces of their own, on one link; no Docker.

Namespace and directory names include the benchmark's PID, so that the next run can remove the leftovers of a
killed one.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, TypeVar

from tests.bench.measure import BenchError
from tests.interop.go_version import ENVIRONMENT, WEAVER
from tests.kernel.harness.namespaces import call_in
from weave_cli.base.constants import HTTP_ADDRESS
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.sync import RouterClient, RouterUnreachableError

T = TypeVar("T")

_NAMESPACES: Final = Path("/run/netns")
#: Must be on disk; /tmp may be a tmpfs.
_STATE: Final = Path("/var/tmp")
_PREFIX: Final = "weave-bench-"
_START_S: Final = 20.0
_CONNECT_S: Final = 30.0
_POLL_S: Final = 0.005
_MAX_DYNAMIC_NEIGHBOURS: Final = 20


class Node:
    """A namespace with one address (10.206.0.NUMBER) and a directory, in which a router can be started."""

    def __init__(self, number: int) -> None:
        self._number = number
        self.name = f"{_PREFIX}{os.getpid()}-{number}"
        self.address = f"10.206.0.{number}"
        self.directory = _STATE / self.name
        self.python = sys.executable
        """The interpreter whose installation of weave runs the router."""
        self.password = ""
        self._router: subprocess.Popen[bytes] | None = None

    @property
    def entry(self) -> list[str]:
        """The command prefix that runs a program in this namespace."""
        return ["ip", "netns", "exec", self.name]

    @property
    def router_pids(self) -> list[int]:
        """The router's process and its children."""
        assert self._router is not None
        children = Path(f"/proc/{self._router.pid}/task/{self._router.pid}/children").read_text().split()
        return [self._router.pid, *map(int, children)]

    @property
    def log(self) -> str:
        """The router's output."""
        return (self.directory / "log").read_text()

    def start_router(self, *peers: str) -> int:
        """Start a router, reusing any existing state, and return its PID."""
        # `ip netns exec` and `env` exec the program, so this is the router's own PID.
        options = [f"--name=7a:00:00:00:00:{self._number:02x}", f"--nickname={self.name}"]
        options += ["--dns-listen-address=127.0.0.1:53"]
        options += [self._pass_password()] if self.password else []
        with open(self.directory / "log", "wb") as log:
            self._router = subprocess.Popen(
                [*self.entry, *self._program(), *options, *peers],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.directory,
            )
        return self._router.pid

    def _program(self) -> list[str]:
        return [self.python, "-m", "weave_cli.router", f"--state-dir={self.directory}"]

    def _pass_password(self) -> str:
        file = self.directory / "password"
        file.touch(mode=0o600)
        file.write_text(self.password)
        return f"--password-file={file}"

    def request(self, call: Call[T]) -> T:
        """Send a request to the router's API."""
        return call_in(self.name, lambda: RouterClient(HTTP_ADDRESS).send(call))

    def wait_until_ready(self) -> tuple[float, float]:
        """Return the time.perf_counter values of the first API response and of readiness.

        Raises BenchError with the end of the router's log.
        """
        client = RouterClient(HTTP_ADDRESS)
        deadline = time.monotonic() + _START_S

        def poll() -> tuple[float, float]:
            answered: float | None = None
            while True:
                with contextlib.suppress(RouterUnreachableError):
                    status = client.get_status().status
                    answered = answered or time.perf_counter()
                    if status == 200:
                        return answered, time.perf_counter()
                if time.monotonic() > deadline or (self._router and self._router.poll() is not None):
                    raise BenchError(f"the router did not start: {self.log.strip()[-500:]}")
                time.sleep(_POLL_S)

        return call_in(self.name, poll)

    def wait_until_connected(self) -> None:
        """Return when the router's one connection is established; raises BenchError."""
        deadline = time.monotonic() + _CONNECT_S
        while True:
            page = call_in(self.name, lambda: RouterClient(HTTP_ADDRESS).get_status(["connections"])).text
            if " established " in page:
                return
            if time.monotonic() > deadline:
                raise BenchError(f"the routers did not connect: {page.strip()}")
            time.sleep(0.1)

    def stop_router(self) -> None:
        """Stop the router; kill it after 10 s."""
        if self._router is not None:
            self._router.terminate()
            try:
                self._router.wait(10)
            except subprocess.TimeoutExpired:
                self._router.kill()
                self._router.wait()
            self._router = None

    def kill_router(self) -> None:
        """Kill the router to simulate a crash."""
        if self._router is not None:
            self._router.kill()

    def remove(self) -> None:
        """Stop the router and remove the namespace and the directory."""
        self.stop_router()
        subprocess.run(["ip", "netns", "delete", self.name], check=False, capture_output=True)
        shutil.rmtree(self.directory, ignore_errors=True)


class GoNode(Node):
    """A node that runs the Go router at $WEAVER, version 2.0 or later."""

    def _program(self) -> list[str]:
        return [
            *("env", *(f"{name}={value}" for name, value in ENVIRONMENT.items()), os.environ[WEAVER]),
            *("--no-fastdp", "--weave-bridge=weave", "--datapath=", "--docker-api=", "--conn-limit=0"),
            *(f"--http-addr={HTTP_ADDRESS}", "--ipalloc-range=10.32.0.0/12", "--resolv-conf=/dev/null"),
            f"--db-prefix={self.directory}/weave",
        ]

    def _pass_password(self) -> str:
        return f"--password={self.password}"


@contextlib.contextmanager
def nodes(count: int, kind: type[Node] = Node) -> Iterator[list[Node]]:
    """Yield namespaces on one bridge, and remove them on exit. Raises BenchError."""
    if os.geteuid() != 0:
        raise BenchError("needs root, for network namespaces")
    _remove_stale()
    hub = f"{_PREFIX}{os.getpid()}-hub"
    created = [kind(number) for number in range(1, count + 1)]
    try:
        for node in created:
            node.directory.mkdir()
            _ip("netns", "add", node.name)
            _ip("-n", node.name, "link", "set", "lo", "up")
        if count > 1:
            _ip("netns", "add", hub)
            _ip("-n", hub, "link", "add", "hub", "type", "bridge")
            _ip("-n", hub, "link", "set", "hub", "up")
        for number, node in enumerate(created if count > 1 else (), 1):
            port = f"port{number}"
            _ip(*f"-n {node.name} link add eth0 type veth peer name {port} netns {hub}".split())
            _ip(*f"-n {hub} link set {port} master hub up".split())
            _ip(*f"-n {node.name} address add {node.address}/24 dev eth0".split())
            _ip(*f"-n {node.name} link set eth0 address {_mac(number)} up".split())
        for node in created if count > _MAX_DYNAMIC_NEIGHBOURS else ():
            # All namespaces share one neighbour table, limited to 1024 dynamic entries.
            table = "".join(
                f"neigh replace {other.address} lladdr {_mac(number)} dev eth0 nud permanent\n"
                for number, other in enumerate(created, 1)
                if other is not node
            )
            batch = ["ip", "-n", node.name, "-batch", "-"]
            subprocess.run(batch, input=table, check=True, text=True, capture_output=True)
        yield created
    finally:
        # Kill all first; otherwise the remaining routers would process each departure.
        for node in created:
            node.kill_router()
        for node in created:
            node.remove()
        subprocess.run(["ip", "netns", "delete", hub], check=False, capture_output=True)


def _mac(number: int) -> str:
    return f"02:00:00:00:01:{number:02x}"


def _ip(*arguments: str) -> None:
    result = subprocess.run(["ip", *arguments], check=False, capture_output=True, text=True)
    if result.returncode != 0:
        raise BenchError(f"ip {' '.join(arguments)}: {result.stderr.strip()}")


def _remove_stale() -> None:
    """Remove the leftovers of benchmarks that are no longer running."""
    for path in (*_NAMESPACES.glob(f"{_PREFIX}*"), *_STATE.glob(f"{_PREFIX}*")):
        owner = path.name.removeprefix(_PREFIX).partition("-")[0]
        if owner.isdigit() and not Path(f"/proc/{owner}").exists():
            listed = subprocess.run(
                ["ip", "netns", "pids", path.name], check=False, capture_output=True, text=True
            )
            for pid in listed.stdout.split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            subprocess.run(["ip", "netns", "delete", path.name], check=False, capture_output=True)
            shutil.rmtree(_STATE / path.name, ignore_errors=True)
