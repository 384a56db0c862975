"""Hosts with the real router, which tests use through its API, its DNS server and its kernel (kernel.py).

The clock is simulated (fakes/virtual_time.py), so `asyncio.sleep` takes no time and is exact under any load.
"""

import asyncio
import contextvars
import json
import os
import shutil
import threading
from contextlib import closing
from hashlib import sha256
from typing import NamedTuple
from urllib.parse import urlencode

import dns.message
import dns.query
import dns.rcode

from tests.fakes import assembled_routers
from tests.unit.router.assembled.kernel import Kernel, current_kernel, install_kernel
from weave_cli.base.constants import DISCOVERY_SOCKET
from weave_cli.base.host_port import parse_host_port
from weave_cli.base.peer_names import format_peer_name
from weave_cli.base.secret_files import MEMBERS_FILE, write_secret_file
from weave_cli.net.host_keys import SEED_SIZE, HostKey
from weave_cli.net.join_messages import JoinRequest, frame_join_message, open_response, seal_request
from weave_cli.net.join_token import JOIN_HEADER, parse_token
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.datapath.overlay.interface import Neighbour
from weave_cli.router.peers import configured_peers

#: Enough for all that needs no timer of the router, and shorter than its periodic ones.
MOMENT_S = 0.1
_QUERY_LIMIT_S = 60
current_host = contextvars.ContextVar("host")


class ApiError(Exception):
    """The status and the text of a response."""


class Answer(NamedTuple):
    code: str
    data: list[str]


async def eventually(condition, within_s=40):
    """Wait until the condition is true, and return its value."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + within_s
    delay_s = 0.01
    while not (value := condition()):
        assert loop.time() < deadline, "the condition has not become true"
        await asyncio.sleep(delay_s)
        delay_s = min(delay_s * 1.5, 0.5)
    return value


async def settle():
    await asyncio.sleep(MOMENT_S)


async def request(address, method, path, /, **form):
    """Return the decoded response from `ip:port` or a Unix socket. An underscore in a key is a hyphen."""
    if str(address).startswith("/"):
        reader, writer = await asyncio.open_unix_connection(address)
    else:
        reader, writer = await asyncio.open_connection(*parse_host_port(address))
    query = urlencode({key.replace("_", "-"): value for key, value in form.items()}, doseq=True)
    with closing(writer):
        writer.write(f"{method} {path}?{query} HTTP/1.0\r\nAccept: application/json\r\n\r\n".encode())
        head, _, body = (await asyncio.wait_for(reader.read(), 90)).decode().partition("\r\n\r\n")
    if (status := int(head.split()[1])) >= 400:
        raise ApiError(f"{status} {body.strip()}")
    return json.loads(body) if body.startswith(("{", "[", "null")) else body


async def ask_dns(address, port, name, kind="A", *, source=None, over_tcp=False):
    send = dns.query.tcp if over_tcp else dns.query.udp
    query = dns.message.make_query(name, kind)
    return await asyncio.to_thread(send, query, address, _QUERY_LIMIT_S, port, source)


def read_answer(response):
    data = sorted(str(item) for records in response.answer for item in records)
    return Answer(dns.rcode.to_text(response.rcode()), data)


class Host(assembled_routers.Host):
    def __init__(self, mesh, number):
        super().__init__(mesh, number)
        self.peer = format_peer_name(self.name)
        self.kernel = Kernel(self.directory)
        self.kernel.addresses = [self.ip]
        self.key = HostKey(os.urandom(SEED_SIZE))
        #: What the router has asked of the overlays.
        self.frame_keys = {}
        self.offers = {}
        self.forgotten_macs = []
        self.expelled = set()
        self.cut_off = set()
        self.isolated_members = {}
        self.has_data_path = False
        #: The tasks of the running router.
        self.tasks = set()

    # The process

    async def start(self, *options):
        """If a router has been ready on this host before, the new one resumes."""
        self._context = contextvars.copy_context()
        self._context.run(current_kernel.set, self.kernel)
        self._context.run(current_host.set, self)
        await self.run(super().start(f"--resolv-conf={self.directory / 'resolv.conf'}", *options))

    async def stop(self):
        """Stop the router, and end what it has left running, as its exit would. Returns the names of that."""
        await self.run(super().stop())
        assert not self.has_data_path
        scheduled = asyncio.get_running_loop()._scheduled
        timers = [timer for timer in scheduled if timer._context.get(current_host) is self]
        leftovers = {task.get_name() for task in self.tasks}
        leftovers |= {timer._callback.__qualname__ for timer in timers if not timer.cancelled()}
        for leftover in (*self.tasks, *timers):
            leftover.cancel()
        return leftovers

    async def restart(self, *options):
        await self.stop()
        await self.start(*options)

    async def relaunch(self, *options):
        """Replace the router with one that does not resume."""
        await self.stop()
        self.kernel.has_sentinel = False
        await self.start(*options)

    async def lose_power(self):
        """Keep only what is on the disk at this moment."""
        disk = self.directory.with_suffix(".disk")
        shutil.copytree(self.directory, disk, ignore=shutil.ignore_patterns("*.sock"))
        await self.stop()
        shutil.rmtree(self.directory)
        disk.rename(self.directory)
        self.kernel.close()
        self.kernel.reboot()

    def run(self, work):
        """Run a coroutine as a part of the router."""
        return asyncio.create_task(work, context=self._context.copy())

    # The API

    @property
    def api(self):
        server = next(server for server in self.router._api.servers if server._path is None)
        return f"127.0.0.1:{server.port}"

    async def call(self, method, path, /, **form):
        return await request(self.api, method, path, **form)

    def report(self):
        return self.router.report()

    def list_targets(self):
        return self.report()["Router"]["Targets"]

    def list_stored_targets(self):
        return self.router._context.store.targets()

    def knows(self, other):
        return any(peer["Name"] == other.peer for peer in self.report()["Router"]["Peers"])

    def list_names(self):
        entries = self.report()["DNS"]["Entries"]
        return {entry["Hostname"].partition(".")[0] for entry in entries if not entry["Tombstone"]}

    async def allocate(self, owner, subnet=""):
        return await self.call("POST", f"/ip/{owner}/{subnet}".rstrip("/"))

    async def create_network(self, name, subnet="", **form):
        """Return the subnet."""
        await self.call("PUT", f"/network/{name}", subnet=subnet, **form)
        return (await self.list_networks())[name]["subnet"]

    async def list_networks(self):
        return {row["name"]: row for row in await self.call("GET", "/network")}

    async def register_daemon(self, path):
        """Return the connection, which the caller closes."""
        _, writer = await asyncio.open_connection(*parse_host_port(self.api))
        writer.write(f"PUT /daemon/{path} HTTP/1.0\r\n\r\n".encode())
        await settle()
        return closing(writer)

    # What the plugin does

    async def run_container(self, name, labels=None, *, address="", network="", **fields):
        """Start a container, by default on the automatic network, and return its address.

        labels: False for a container whose details are not known. fields: those of its record.
        """
        address = address or (await self.allocate(name)).partition("/")[0]
        bridge = await self.call("PUT", f"/realm/name:{network}") if network else "weave"
        self.kernel.add_container(f"{address}/24", bridge, f"vethwl{name}")
        endpoint = {
            "NetworkID": f"key:name:{network}" if network else "name:weave",
            "Network": network or "weave",
            "Isolated": bool(network),
            "Addresses": [address],
            "Names": [name],
            "Interface": f"vethwl{name}",
        }
        record = {"ContainerID": self._identify(name), "Name": name, "Endpoints": [endpoint], **fields}
        details = {"Image": "app", "Created": 0, "Ports": [], "Labels": labels or {}}
        form = {} if labels is False else {"details": json.dumps(details)}
        await self.call("PUT", f"/name/{self._identify(name)}/{address}", fqdn=f"{name}.weave.local")
        await self.call("PUT", f"/container/{self._identify(name)}", record=json.dumps(record), **form)
        return address

    async def remove_container(self, name):
        self.kernel.remove_link(f"vethwl{name}")
        await self.call("DELETE", f"/container/{self._identify(name)}")
        await self.call("DELETE", f"/name/{self._identify(name)}")

    def _identify(self, container):
        return sha256(f"{self.nickname} {container}".encode()).hexdigest()

    # DNS and discovery

    async def query(self, name, kind="A", **options):
        server = self.router.names.server
        return await ask_dns(server.listen_address, server.port, name, kind, **options)

    async def resolve(self, name, kind="A", **options):
        return read_answer(await self.query(name, kind, **options))

    def find_discovery_socket(self, network="weave"):
        return self.directory / "d" / network / DISCOVERY_SOCKET

    async def enable_discovery(self, **form):
        await self.call("PUT", "/discovery/weave", id="name:weave", **form)

    async def discover(self):
        """The names that a proxy gets from the socket."""
        containers = await request(self.find_discovery_socket(), "GET", "/containers/json")
        return {container["Names"][0][1:] for container in containers}

    async def read_discovery(self):
        (status,) = await self.call("GET", "/discovery")
        return status

    # What `weave launch --join` does

    async def invite(self, **form):
        return parse_token((await self.call("POST", "/invitation", **form))["token"])

    def seal_join(self, token, *, redeem=True):
        loop = asyncio.get_running_loop()
        join = JoinRequest(
            secret=token.secret.hex(),
            key=self.key.public,
            nickname=self.nickname,
            clock=int(loop.epoch + loop.time()),
            expires=token.expires,
            redeem=redeem,
        )
        return seal_request(join, token.inviter)

    async def ask_inviter(self, token, *, redeem=True):
        """Return the response; bytes if it is not sealed."""
        sealed = self.seal_join(token, redeem=redeem)
        if token.dial:
            accepted = asyncio.Queue()
            server = await asyncio.start_server(
                lambda *ends: accepted.put_nowait(ends), self.ip, token.dial.port
            )
            with closing(server):
                reader, writer = await asyncio.wait_for(accepted.get(), 10)
        else:
            reader, writer = await asyncio.open_connection(*parse_host_port(token.addresses[0]))
        with closing(writer):
            writer.write(JOIN_HEADER + frame_join_message(sealed))
            size = int.from_bytes((await reader.readexactly(len(JOIN_HEADER) + 4))[-4:])
            response = await reader.readexactly(size)
        return open_response(response, sealed, token.inviter, self.key) or response

    async def redeem(self, token):
        grant = await self.ask_inviter(token)
        self.use_password(bytes.fromhex(grant["password"]).decode())
        state = {"key": self.key.seed.hex(), "secret": grant["secret"], "records": grant["records"]}
        write_secret_file(self.directory / MEMBERS_FILE, {**state, "is_dialled": token.dial is not None})

    async def join(self, inviter, *options):
        await self.redeem(await inviter.invite())
        await self.start(inviter.address, *options)

    def list_members(self):
        return {member["NickName"]: member for member in self.report()["Router"]["Members"]}

    # The overlays

    def refuse_to_dial(self):
        """Like a host whose peers are all behind NAT. Returns the list of its attempts."""
        attempts = []
        self.router._peers.runner.transport.dial = lambda address, _: attempts.append(address)
        return attempts

    def _replace_kernel(self):
        core = self.router._datapath.core
        connections = core.connections
        taps = connections.sleeve.taps
        self._neighbours = {}
        close = core.close

        async def prepare():
            self._is_preparing = True
            await self.may_finish_start.wait()

        async def open_data_path():
            await core.isolated_networks.open()
            self.has_data_path = True

        async def close_data_path():
            await close()
            self.has_data_path = False

        core.open, core.close, connections.sleeve.prepare = open_data_path, close_data_path, prepare
        connections.resume = connections.kernel.set_networks = _succeed
        taps.set_networks = lambda *_: asyncio.sleep(0, {})
        core.isolated_networks.repair = _succeed
        connections.start_connection = self._start_connection
        connections.end_connection = lambda conn_id: self._neighbours.pop(conn_id, None)
        connections.list_neighbours = lambda: list(self._neighbours.values())
        connections.sleeve.set_routes = core.forget_all_macs = lambda *_: None
        connections.kernel.revoke_tunnel_access = self.expelled.add
        connections.kernel.stop_sending = self.cut_off.add
        taps.forget_macs = lambda peer, macs: self.forgotten_macs.append((peer, *macs.values()))
        taps.set_members = lambda members: setattr(self, "isolated_members", members)

    def _start_connection(self, conn_id, features, *, remote_ip, session_key, **_):
        connections = self.router._datapath.core.connections
        self.frame_keys[features.nickname] = session_key
        self.offers[features.nickname] = features
        self._neighbours[conn_id] = Neighbour(
            conn_id=conn_id,
            uid=0,
            name=features.name,
            nickname=features.nickname,
            address=remote_ip,
            udp_port=self._mesh.port,
        )
        connections._on_mtu_evidence()
        asyncio.get_running_loop().call_soon(connections._failover.on_established, conn_id)


class Mesh(assembled_routers.Mesh):
    def __init__(self, directory, monkeypatch):
        super().__init__(directory, monkeypatch)
        self.monkeypatch = monkeypatch
        self._hosts = []

    def add_hosts(self, count):
        """Hosts whose routers are not started yet."""
        first = len(self._hosts) + 1
        self._hosts += (Host(self, number) for number in range(first, first + count))
        return self._hosts[first - 1 :]

    async def launch(self, count, *options, is_encrypted=False):
        """Start connected hosts, each with a share of the range."""
        first, *others = hosts = self.add_hosts(count)
        if is_encrypted:
            first.use_password()
        await first.start(*options)
        await first.allocate("first")
        for host in others:
            await (host.join(first, *options) if is_encrypted else host.start(first.address, *options))
            await host.allocate("first")
        await eventually(lambda: all(len(host.list_owners()) == count for host in hosts))
        await eventually(lambda: all(host.reaches(other) for host in hosts for other in hosts))
        return hosts

    def hold_lookups(self, may_finish):
        """Let each lookup of a peer wait for this event."""
        resolve = configured_peers.resolve_target

        async def wait_and_resolve(text):
            await may_finish.wait()
            return await resolve(text)

        self.monkeypatch.setattr(configured_peers, "resolve_target", wait_and_resolve)

    async def stop(self):
        self.release_ports()
        stops = [host.stop() for host in self._hosts if host.is_running]
        for host in self._hosts:
            host.kernel.is_relaunching = True  # so that discovery does not wait for containers
        errors = await asyncio.gather(*stops, return_exceptions=True)
        for host in self._hosts:
            host.kernel.close()
        for error in errors:
            if isinstance(error, BaseException):
                raise error
        assert [thread.name for thread in threading.enumerate() if thread.name.startswith("dns-")] == []

    def _replace_host(self, monkeypatch):
        install_kernel(monkeypatch)


def find_devices(network):
    return derive_isolated_network(f"name:{network}")


def create_task(loop, coroutine, **options):
    """A task factory that records which host a task belongs to."""
    task = asyncio.Task(coroutine, loop=loop, **options)
    if host := (options.get("context") or contextvars.copy_context()).get(current_host):
        host.tasks.add(task)
        task.add_done_callback(host.tasks.discard)
    return task


async def _succeed(*_):
    pass
