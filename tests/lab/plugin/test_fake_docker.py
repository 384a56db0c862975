"""The fake Docker of the fast tests behaves like a real engine in all that weave relies on."""

import asyncio
import json
import re
import tempfile
import time
from pathlib import Path

import pytest
from aiohttp import web

from tests.fakes.container_kernel import FakeKernel
from tests.fakes.docker_commands import DockerCommands, RefusedError, send_request
from tests.fakes.docker_daemon import DockerDaemon
from tests.fakes.docker_server import DockerServer
from tests.lab.harness.matrix import on_engines
from weave_cli.base.constants import guest_link, host_link
from weave_cli.engine import events
from weave_cli.engine.container_values import read_endpoints, read_running
from weave_cli.engine.docker_network import decode_network
from weave_cli.engine.gateway_settings import find_creator
from weave_cli.engine.restarts import failed_starts
from weave_cli.net.addresses import parse_address
from weave_cli.plugin import protocol

DRIVER = "weavemesh"
#: What the plugin reads from each call. The other calls have constant replies, and are not compared.
READERS = {
    "RequestPool": protocol.parse_pool_request,
    "ReleasePool": lambda _: None,
    "RequestAddress": protocol.parse_address_request,
    "ReleaseAddress": protocol.read_release,
    "CreateNetwork": protocol.parse_create_network,
    "DeleteNetwork": protocol.read_network_id,
    "CreateEndpoint": lambda body: protocol.parse_create_endpoint(body)._replace(options={}),
    "Join": lambda body: protocol.parse_join(body)[:2],
    "EndpointOperInfo": protocol.read_endpoint_id,
    "Leave": protocol.read_endpoint_id,
    "DeleteEndpoint": protocol.read_endpoint_id,
}
CONSTANT_REPLIES = {
    "Activate": {"Implements": ["NetworkDriver", "IpamDriver"]},
    "GetCapabilities": {"Scope": "local"},
    "GetDefaultAddressSpaces": {
        "LocalDefaultAddressSpace": "weavelocal",
        "GlobalDefaultAddressSpace": "weaveglobal",
    },
}


class RecordingPlugin:
    """Replies as weave's plugin does. `add_pair` creates the veth pair of an endpoint."""

    def __init__(self, path, add_pair, transcript):
        self.path = path
        self.failing_call = ""
        self._add_pair = add_pair
        self._transcript = transcript
        self._next_address = parse_address("10.32.0.1")

    async def start(self):
        self.path.parent.mkdir(parents=True, exist_ok=True)
        self.path.unlink(missing_ok=True)
        self._server = web.Server(self._handle)
        self._listener = await asyncio.get_running_loop().create_unix_server(self._server, str(self.path))

    async def stop(self):
        self._listener.close()
        self.path.unlink(missing_ok=True)
        await self._server.shutdown(0.1)

    async def _handle(self, request):
        call = request.path.partition(".")[2]
        if call not in READERS:
            return web.json_response(CONSTANT_REPLIES.get(call, {}))
        body = json.loads(await request.read())
        parsed = READERS[call](body)
        self._transcript.append(f"  {call} {parsed}")
        if call == self.failing_call:
            return web.json_response({"Err": "the weave router is not running"}, status=500)
        reply = {}
        if call == "RequestPool":
            reply = protocol.pool_reply(protocol.Pool(parsed.subnet, parsed.subnet))
        elif call == "RequestAddress":
            self._next_address += 1
            reply = protocol.address_reply(parsed.address or self._next_address, 24)
        elif call == "CreateEndpoint":
            self._add_pair(host_link(parsed.endpoint_id), guest_link(parsed.endpoint_id))
            reply = protocol.endpoint_reply(parsed, "02:00:00:00:00:01")
        elif call == "Join":
            reply = protocol.join_reply(body["EndpointID"], multicast_route="224.0.0.0/4")
        return web.json_response(reply)


class Play:
    """Plays the operations against one engine. `outside` translates a path on the engine's host."""

    def __init__(self, runner, outside, add_pair, wait_for_program=lambda _: None):
        self._wait_for_program = wait_for_program
        self._transcript = []
        self._run = runner.run
        self._outside = outside
        self._path = outside("/run/docker.sock")
        self._docker = DockerCommands(self._path, runner.run)
        self._plugin = RecordingPlugin(
            outside(f"/run/docker/plugins/{DRIVER}.sock"), add_pair, self._transcript
        )

    def record(self):
        """Return the calls, results and events, with numbers in place of IDs."""
        began = time.time()
        self._run(self._plugin.start())
        try:
            self._play()
        finally:
            self._run(self._plugin.stop())
        self._record_events(began)
        numbers = {}
        return [
            re.sub(
                r"\b[0-9a-f]{12}(?:[0-9a-f]{52})?\b",
                lambda id_: f"#{numbers.setdefault(id_[0][:12], len(numbers))}",
                line,
            )
            for line in self._transcript
        ]

    def _play(self):
        docker, step = self._docker, self._step
        container = {"Hostname": "web", "host_config": {"Init": True}}
        for _ in range(2):
            step(docker.create_network, "shop", DRIVER, "10.32.0.0/24", Options={"a": "b"}, Labels={"c": "d"})
        step(docker.create, "web", "shop", restart="always", **container)
        step(docker.create, "web", "shop")
        step(docker.start, "web")
        step(docker.remove_network, "shop")
        step(docker.disconnect, "shop", "web")
        step(docker.disconnect, "shop", "web")
        step(docker.connect, "shop", "web")
        step(docker.run, "sidecar", "container:web", host_config={"Init": True})
        step(docker.call, "POST", "/containers/sidecar/kill")
        step(docker.call, "POST", "/containers/sidecar/kill")
        step(self._stop, "web")
        step(docker.start, "sidecar")
        self._run(self._plugin.stop())
        step(docker.start, "web")
        self._run(self._plugin.start())
        for self._plugin.failing_call in ("RequestAddress", "CreateEndpoint", ""):
            step(docker.start, "web")
        step(docker.create, "refused", "shop")
        self._plugin.failing_call = "Join"
        step(docker.start, "refused")
        self._plugin.failing_call = ""
        step(docker.remove, "refused")
        step(self._stop, "web")
        step(docker.remove_network, "shop")
        step(docker.start, "web")
        step(docker.create_network, "shop", DRIVER, "10.32.0.0/24")
        step(docker.call, "POST", "/networks/shop/disconnect", {"Container": "web", "Force": True})
        fixed = {"IPAMConfig": {"IPv4Address": "10.32.0.77"}}
        step(docker.call, "POST", "/networks/shop/connect", {"Container": "web", "EndpointConfig": fixed})
        step(docker.start, "web")
        step(docker.call, "POST", "/containers/sidecar/rename?name=old")
        step(docker.remove, "old")
        step(docker.remove, "web")
        step(docker.start, "web")
        step(docker.remove_network, "shop")
        step(docker.prune_networks)

    def _stop(self, name):
        """An init process that has not started its program yet would lose the signal."""
        state = self._docker.inspect(name)["State"]
        assert state["Running"], state  # `_step` only records a failed start
        self._wait_for_program(state["Pid"])
        self._docker.stop(name)

    def _step(self, command, *arguments, **options):
        self._transcript.append(f"{command.__name__} {arguments}")
        try:
            command(*arguments, **options)
        except RefusedError as error:
            self._transcript.append(f"  status {error.status}")
        for row in self._list_containers():
            details = self._docker.inspect(row["Id"])  # waits for the end of the operation
            self._transcript.append(f"  {self._describe_container(details)}")
        for row in self._list_containers():
            self._transcript.append(f"  {row['Names']} {row['State']} {_describe_endpoints(row)}")
        for name in ("shop", "docker_gwbridge"):
            for row in self._docker.list_networks(name):
                self._transcript.append(
                    f"  {_describe_network(self._docker.call('GET', '/networks/' + row['Id']))}"
                )

    def _list_containers(self):
        return sorted(self._docker.call("GET", "/containers/json?all=1"), key=lambda row: row["Names"])

    def _describe_container(self, details):
        state, running = details["State"], read_running(details)
        hosts = self._outside(details["HostsPath"]).read_text() if running else ""
        return (
            *(details["Name"], details["Args"], details["HostConfig"]["NetworkMode"]),
            *(state["Status"], state["ExitCode"], running and running.has_exited_before),
            failed_starts.failed_without_plugin(details),
            bool(failed_starts._NEEDED_STOPPED.search(state["Error"])),
            _describe_endpoints(details),
            [line for line in hosts.splitlines() if "10.32." in line and details["Name"] == "/web"],
        )

    def _record_events(self, since):
        target = f"/v1.44/events?since={since:.6f}&until={time.time():.6f}"
        for line in self._run(send_request(self._path, "GET", target))[1].splitlines():
            event = events.read_event(json.loads(line))
            if event and event.action in (*events._ACTIONS, *events.HEALTH_ACTIONS):
                self._transcript.append(str(event))


def _describe_endpoints(container):
    return [
        (entry.network_name, entry.network_id, entry.id, entry.address, entry.is_fixed, entry.mac)
        for entry in read_endpoints(container)
    ]


def _describe_network(details):
    network = decode_network(details)
    if network.driver == "bridge":
        return network.name, find_creator(details), len(details["Containers"])
    options = {key: value for key, value in network.options.items() if "enable_ip" not in key}
    endpoints = [
        (key, entry["Name"], entry["EndpointID"], entry["IPv4Address"])
        for key, entry in details["Containers"].items()
    ]
    return (
        network.id,
        network.subnet,
        network.address_driver,
        network.scope,
        options,
        network.labels,
        endpoints,
    )


def play_on_fake(runner, root, version):
    kernel = FakeKernel()
    daemon = DockerDaemon(root, kernel)
    daemon.info["ServerVersion"] = version
    server = DockerServer(root / "run/docker.sock", daemon)
    (root / "run").mkdir()
    runner.run(server.start())
    try:
        return Play(
            runner,
            lambda path: root / path[1:],
            lambda name, guest: kernel.add_link(name, guest=guest),
        ).record()
    finally:
        runner.run(server.stop())


@pytest.mark.plain_hosts
@pytest.mark.breaks_join
@on_engines("28.5")
def test_the_fake_calls_plugins_and_responds_like_a_real_engine(spare_host):
    host = spare_host  # the recording plugin leaves its veth pairs behind

    def add_pair(name, guest):
        host.run(f"ip link add {name} up type veth peer name {guest}")

    def wait_for_program(pid):
        host.run(f"until pgrep -P {pid} sleep; do sleep 0.1; done")

    with asyncio.Runner() as runner, tempfile.TemporaryDirectory() as root:
        fake = play_on_fake(runner, Path(root), host.engine.version)
        real = Play(runner, host.outside, add_pair, wait_for_program).record()
    assert fake == real
