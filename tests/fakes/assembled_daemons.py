"""One host with the real router, plugin and proxy, and a fake Docker, in this process and without root.

The kernel and systemd-resolved are replaced, and the host's files are in a temporary directory.
The daemons run only while the test calls the host, on a clock that skips waits (virtual_time.py).
Each call returns when the daemons have done all that it causes at once; `wait` lets their timers fire.
"""

import asyncio
import contextvars
import json
import logging
import socket
import tempfile
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.fakes.assembled_routers import Mesh
from tests.fakes.container_kernel import FakeKernel
from tests.fakes.docker_commands import DockerCommands
from tests.fakes.docker_daemon import DockerDaemon
from tests.fakes.docker_server import DockerServer
from tests.fakes.virtual_time import VirtualTimeLoop
from weave_cli.base.control_socket import ROUTER_DIRECTORY, control_socket
from weave_cli.base.settings import HOST_ROOT
from weave_cli.engine.restarts import saved_state
from weave_cli.host.system import firewall_lock, host_names
from weave_cli.host.system.host_names import publish_copies
from weave_cli.local import host_dns
from weave_cli.net.addresses import format_address
from weave_cli.net.networks import derive_isolated_network
from weave_cli.plugin import listener, shutdown, wiring
from weave_cli.plugin import options as plugin_options
from weave_cli.plugin import program as plugin_program
from weave_cli.plugin.failed_starts import failure_times
from weave_cli.plugin.ipam import last_address
from weave_cli.proxy import program as proxy_program
from weave_cli.proxy.rewriting import attacher
from weave_cli.proxy.wrapper import install_wrapper
from weave_cli.router.datapath import isolated_networks
from weave_cli.router_api import endpoints, network_calls
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.shared_networks import NetworkRequest

#: The virtual time after which a call fails.
_LIMIT_S = 200
_MOMENT_S = 0.01
_current_daemon = contextvars.ContextVar("daemon", default=None)


class Daemon:
    """Runs a program's `main` as a task instead of a process."""

    def __init__(self, host, program, monkeypatch):
        self._host = host
        self.task = None
        #: All tasks that it has started.
        self.tasks = set()
        monkeypatch.setattr(program, "run_daemon", lambda read, serve: serve(read(), self._stop))

    def start(self, main):
        self._stop = asyncio.Event()
        context = contextvars.copy_context()
        context.run(_current_daemon.set, self)
        self.task = context.run(self._host.loop.create_task, main())
        self._host.wait(_MOMENT_S)
        if self.task.done():
            self.stop()

    def terminate(self):
        """Send SIGTERM, and do not wait for the exit."""
        self._stop.set()
        self._host.wait(_MOMENT_S)

    def stop(self):
        """Send SIGTERM and wait for the exit. Raises the error that ended the daemon."""
        if self.task is not None:
            task, self.task = self.task, None
            self._stop.set()
            self._host.complete(task)

    def abort(self):
        """Stop without the waits for Docker and containers."""
        if self.task is not None:
            self.task.cancel()
        with suppress(asyncio.CancelledError):
            self.stop()

    @property
    def is_running(self):
        return self.task is not None and not self.task.done()


class DockerHost:
    """Docker runs from the start. The test starts the daemons of weave that it needs."""

    def __init__(self, root, monkeypatch, stack):
        self.root = root
        for directory in ("etc", "run/docker/plugins", ROUTER_DIRECTORY[1:], "state", "wait"):
            (root / directory).mkdir(parents=True)
        self.kernel = FakeKernel()
        self.kernel.install(monkeypatch)
        self.engine = DockerDaemon(root, self.kernel)
        self.server = DockerServer(root / "run/docker.sock", self.engine)
        self.docker = DockerCommands(self.server.api.path, self.complete)
        #: The same commands with the environment of `weave env`.
        self.proxied = DockerCommands(root / "run/weave/weave.sock", self.complete)
        self.plugin = Daemon(self, plugin_program, monkeypatch)
        self.proxy = Daemon(self, proxy_program, monkeypatch)
        #: What is registered with systemd-resolved.
        self.resolved = set()
        #: The process outlasts its API during a shutdown.
        self.has_docker_process = True
        self.http_address = f"127.0.0.1:{_reserve_port(stack)}"
        #: A port for the proxy.
        self.spare_port = _reserve_port(stack)
        self._replace_host(monkeypatch)
        runner = stack.enter_context(asyncio.Runner(loop_factory=partial(VirtualTimeLoop, monkeypatch)))
        self.loop = runner.get_loop()
        self.loop.set_task_factory(_create_task)
        self.start_docker()
        stack.callback(self.stop_docker)
        routers = Mesh(root / "state", monkeypatch).hosts(1)
        (self.router_host,) = self.complete(routers.__aenter__())
        stack.callback(lambda: self.complete(routers.__aexit__(None, None, None)))
        stack.callback(self.plugin.abort)
        stack.callback(self.proxy.abort)

    def complete(self, work):
        """Run the daemons until `work` has finished and they are idle, and return its result."""
        try:
            return self.loop.run_until_complete(asyncio.wait_for(work, _LIMIT_S))
        finally:
            self.wait(_MOMENT_S)

    def wait(self, seconds):
        self.loop.run_until_complete(asyncio.sleep(seconds))

    def launch(self, *plugin_options):
        self.start_router()
        self.start_plugin(*plugin_options)

    def start_docker(self):
        self.complete(self.server.start())

    def stop_docker(self):
        self.complete(self.server.stop())

    @contextmanager
    def docker_restarting(self):
        """The daemons miss the events of the block, and have subscribed again when it ends."""
        self.stop_docker()
        yield
        self.start_docker()
        self.wait(1.5)

    def start_router(self, *options):
        path = f"{self.root}{control_socket(self.http_address, ROUTER_DIRECTORY)}"
        common = (
            f"--http-addr={self.http_address}",
            f"--control-socket={path}",
            "--ipalloc-range=10.32.0.0/12",
        )
        self.complete(self.router_host.start(*common, *options))

    def stop_router(self):
        self.complete(self.router_host.stop())

    def replace_router(self):
        """Restart the router without its data, and wait until the daemons have noticed."""
        self.stop_router()
        for file in self.router_host.directory.glob("weave.db*"):
            file.unlink()
        self.start_router()
        self.wait(2.5)

    def start_plugin(self, *options):
        sockets = self.engine.plugin_directory
        common = (
            *(f"--socket={sockets}/weave.sock", f"--meshsocket={sockets}/weavemesh.sock"),
            *(
                f"--journal={self.root}/state/plugin.db",
                f"--containers-dir={self.engine.containers_directory}",
            ),
        )
        self.plugin.start(partial(plugin_program.main, [*common, *options], {}))

    def start_proxy(self, *options):
        self.proxy.start(partial(proxy_program.main, ["-H", "unix:///run/weave/weave.sock", *options]))

    # The router's API

    def ask_router(self, call):
        return self.complete(AsyncRouterClient(self.http_address).send(call))

    def report(self):
        return json.loads(self.ask_router(endpoints.get_report()))

    def list_allocated(self):
        """The addresses that the router has given out."""
        owned = self.ask_router(endpoints.list_owned())
        return sorted(format_address(cidr.address) for cidrs in owned.values() for cidr in cidrs)

    def resolve(self, name):
        """The addresses of NAME.weave.local."""
        names = self.ask_router(endpoints.list_names())
        return sorted(
            format_address(entry.address) for entry in names if entry.fqdn == f"{name}.weave.local."
        )

    def create_network(self, name, **settings):
        """`weave network create`."""
        self.ask_router(network_calls.create_network(name, NetworkRequest(**settings)))

    def expose(self, dns_server):
        """Leave the host as `weave expose` and a reboot do: systemd-resolved runs, but lacks the server."""
        (self.root / "run/systemd/resolve").mkdir(parents=True)
        exposure = {"Network": "", "Device": "weave", "Domain": "weave.local", "DNSServer": dns_server}
        self.router_host.router.expose.list_exposures = partial(asyncio.sleep, 0, [exposure])

    def _replace_host(self, monkeypatch):
        root = self.root
        monkeypatch.setenv(HOST_ROOT, str(root))
        monkeypatch.setenv("DOCKER_HOST", f"unix://{self.server.api.path}")
        monkeypatch.setenv("WEAVE_HTTP_ADDR", self.http_address)
        resolved = SimpleNamespace(is_registered=self.resolved.__contains__, register=self.resolved.add)
        for (owner, name), replacement in {
            (host_dns, "open_resolved"): lambda _: nullcontext(resolved),
            (firewall_lock, "HOST_FILES"): root,
            (host_names, "publish_copies"): partial(publish_copies, root, root / "state/host"),
            (listener, "_OWN_DIRECTORIES"): str(root / "run/weave-plugin-alone"),
            (plugin_options, "PLUGIN_SOCKET_DIRECTORY"): str(self.engine.plugin_directory),
            (plugin_program, "HOST_FILES"): root,
            (wiring, "HOST_FILES"): root,
            (failure_times, "HOST_FILES"): root,
            (saved_state, "HOST_FILES"): root,
            (failure_times, "read_docker_ages"): lambda _: [3600.0],
            (shutdown, "read_docker_ages"): lambda _: [3600.0] if self.has_docker_process else [],
            # It measures how long Docker takes to respond, in real time.
            (last_address.StartGuesser, "_find_locked"): self._find_locked,
            (proxy_program, "install_wrapper"): partial(install_wrapper, root / "wait"),
            (attacher, "os"): SimpleNamespace(kill=self._kill_process),
            (isolated_networks.IsolatedNetworkManager, "ensure"): self._ensure_isolated_network,
            (isolated_networks.IsolatedNetworkManager, "drop"): self._drop_isolated_network,
        }.items():
            monkeypatch.setattr(owner, name, replacement)

    async def _find_locked(self, container_ids, limit_s):
        locked = set()
        for container_id in container_ids:
            self.server.api.requests.append(f"probe {container_id}")
            try:
                async with asyncio.timeout(limit_s / 8), self.engine.get_container(container_id).lock:
                    pass
            except TimeoutError:
                locked.add(container_id)
        return locked

    def _kill_process(self, pid, number):
        (container,) = (entry for entry in self.engine.containers.values() if entry.pid == pid)
        self.loop.create_task(self.engine.exit(container, 128 + number))

    async def _ensure_isolated_network(self, key):
        network = derive_isolated_network(key)
        if network.bridge not in self.kernel.links:
            self.kernel.add_link(network.bridge)
        return network

    async def _drop_isolated_network(self, key):
        bridge = derive_isolated_network(key).bridge
        is_unused = all(link.bridge != bridge for link in self.kernel.links.values())
        return is_unused and self.kernel.links.pop(bridge, None) is not None


def _reserve_port(stack):
    """A socket that does not listen keeps the kernel from choosing the port, but lets a server bind it."""
    sock = stack.enter_context(socket.socket())
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("127.0.0.1", 0))
    return sock.getsockname()[1]


def _create_task(loop, coroutine, **options):
    task = asyncio.Task(coroutine, loop=loop, **options)
    if daemon := _current_daemon.get():
        daemon.tasks.add(task)
        task.add_done_callback(daemon.tasks.discard)
    return task


@contextmanager
def _running_host(monkeypatch):
    # Not tmp_path, which can be too long for the path of a socket.
    with tempfile.TemporaryDirectory() as root, ExitStack() as stack:
        yield DockerHost(Path(root), monkeypatch, stack)


@pytest.fixture
def host(monkeypatch, caplog, no_docker_of_the_user):
    """A `DockerHost`. A failed Join fails the test, and so does an exception that a daemon survives."""
    caplog.set_level(logging.INFO, "weave_cli")
    with _running_host(monkeypatch) as running:
        yield running
    assert running.engine.failed_joins == []
    records = (*caplog.get_records("call"), *caplog.records)
    assert [record.getMessage() for record in records if record.exc_info] == []
