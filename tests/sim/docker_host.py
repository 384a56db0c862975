"""A model of Docker, with the plugin's real code for shared networks and for addresses.

Calls between Docker, plugin and router are never lost here; tests/sim/addresses covers that.
"""

import asyncio
import itertools
from contextlib import suppress
from dataclasses import dataclass, replace
from types import SimpleNamespace

from tests.sim.addresses.daemon import MemoryJournal
from weave_cli.addresses import messages
from weave_cli.addresses.controller import AddressController, Timing
from weave_cli.addresses.table import AddressTable, Key
from weave_cli.base.constants import ANONYMOUS_OWNER, MESH_DRIVER, MESH_NETWORK, SHARED_KEY_OPTION
from weave_cli.base.errors import DockerError, RouterError, WeaveError
from weave_cli.engine import attachments, networks
from weave_cli.engine.attachments import Attachment
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.engine.restarts import reconnection
from weave_cli.net.addresses import Cidr, format_address, parse_cidr
from weave_cli.net.ip_ranges import find_ip_range
from weave_cli.net.networks import AUTOMATIC, derive_isolated_network
from weave_cli.plugin.shared_networks import SharedNetworks
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord
from weave_cli.router_api.sync import RouterUnreachableError

_REQUEST_S = 8.5
#: The plugin notices a change of a container or a new router within this time.
_NOTICE_S = 1.0


@dataclass(eq=False)
class Container:
    name: str
    network: str
    fixed: int | None = None
    cidr: Cidr | None = None
    """The address on its interface; None while it is stopped."""
    is_starting: bool = False


class Docker:
    """The networks and containers of one host. They outlive its router and its plugin."""

    def __init__(self, default_subnet, on_started):
        self._on_started = on_started
        self._ids = itertools.count(1)
        self.networks = {}
        self.containers = {}
        self.plugin = None
        self.create_network(DockerNetwork(name=MESH_NETWORK, driver=MESH_DRIVER, subnet=str(default_subnet)))

    def list_running(self, network=None):
        return [
            container
            for container in self.containers.values()
            if container.cidr and network in (None, container.network)
        ]

    def find_devices(self, container):
        key = self.networks[container.network].options.get(SHARED_KEY_OPTION)
        return derive_isolated_network(key) if key else AUTOMATIC

    # Commands

    def create(self, name, network, fixed=None):
        self.containers[name] = container = Container(name, network, fixed)
        self.plugin.on_container("create", container)
        return container

    async def start(self, container):
        """Start a container, unless Docker or the plugin refuses."""
        if container.cidr or container.is_starting or container.network not in self.networks:
            return
        container.is_starting = True
        try:
            with suppress(WeaveError, TimeoutError):
                await self._connect(container, self.networks[container.network])
        finally:
            container.is_starting = False

    def stop(self, container):
        if cidr := container.cidr:
            container.cidr = None
            self.plugin.release(cidr, container.name)
            self.plugin.on_container("die", container)

    def remove(self, container):
        self.stop(container)
        del self.containers[container.name]
        self.plugin.on_container("destroy", container)

    def create_network(self, wanted):
        network = replace(wanted, id=str(next(self._ids)), address_driver=wanted.driver)
        return self.networks.setdefault(network.name, network) is network

    def remove_network(self, network_id, *, name):
        if self.list_running(name):
            raise DockerError(f"network {name} has active endpoints")
        if name in self.networks and self.networks[name].id == network_id:
            del self.networks[name]

    async def _connect(self, container, network):
        plugin = self.plugin
        subnet = parse_cidr(network.subnet)
        if container.fixed is not None and container.fixed not in subnet.usable:
            return
        cidr = await plugin.request_address(container, network)
        try:
            plugin.networks.check_start(network.id)
            await plugin.request(required=cidr, endpoint=container.name)
            if self.networks.get(network.name) is not network or container.name not in self.containers:
                raise DockerError("the network or the container was removed")
        except (WeaveError, TimeoutError):
            plugin.release(cidr, container.name)
            raise
        container.cidr = cidr
        plugin.on_container("start", container)
        self._on_started(container)

    # The plugin's calls

    async def call(self, function, *arguments, **options):
        match function:
            case attachments.list_driver_networks:
                return list(self.networks.values())
            case attachments.list_attachments:
                return list(map(_to_attachment, self.containers.values()))
            case networks.create_network:
                return self.create_network(*arguments, **options)
            case networks.remove_network:
                return self.remove_network(*arguments, **options)
            case reconnection.list_missed_networks:
                return set()
        assert function.__qualname__.startswith("NetworkKeeper._reconnect"), f"{function} is not modelled"
        return []  # containers refer to their network by name

    async def read_many(self, read, on_unlocked):
        return await self.call(read)

    def read_containers(self, read):
        by_id = {}
        for container in self._select(read):
            assignments = []
            if network := self.networks.get(container.network):
                fixed = container.fixed and Cidr(container.fixed, parse_cidr(network.subnet).prefix_len)
                assignments.append(messages.Assignment(network.id, container.cidr or fixed, bool(fixed)))
            by_id[container.name] = messages.Container(container.name, bool(container.cidr), assignments)
        return messages.Containers(by_id, ())

    def read_usage(self, read, owned):
        running = [container for container in self._select(read) if container.cidr]
        return messages.Usage(
            owned=owned,
            existing={container.name for container in self._select(read)},
            running={container.name for container in running},
            on_interfaces={Key(container.cidr.address): container.cidr for container in running},
        )

    def _select(self, read):
        return [
            container for name, container in self.containers.items() if read.is_full or name in read.changed
        ]


def _to_attachment(container):
    address = format_address(container.cidr.address) if container.cidr else ""
    return Attachment(container.network, container.name, container.name, bool(container.cidr), address, "")


class Plugin:
    """One run of the plugin. `router` is None while no router runs."""

    def __init__(self, docker, journal: MemoryJournal, facts):
        self._docker = docker
        self._journal = journal
        self._loop = asyncio.get_running_loop()
        self._table = AddressTable()
        self._table.load(journal)
        self._core = AddressController(self._table, Timing(), serves_docker=True, now=self._loop.time())
        self._replies = {}
        self._tasks = []
        self._timer = None
        self._is_stopped = False
        self._watcher = None
        self.router = None
        stored = SimpleNamespace(find_fact=facts.get, save_fact=facts.__setitem__)
        self.networks = SharedNetworks(docker, None, stored, on_replaced=self.resync)

    def attach(self, router):
        """Follow a new router, or none."""
        self.router = router
        if self._watcher:
            self._watcher.cancel()
        if router:
            self._watcher = self.spawn(self._watch(router))
            self.resync()

    def stop(self):
        self._is_stopped = True
        for task in self._tasks:
            task.cancel()

    def spawn(self, work):
        self._tasks = [task for task in self._tasks if not task.done()]
        self._tasks.append(self._loop.create_task(work))
        return self._tasks[-1]

    def resync(self):
        self._tell("resync")
        for container in self._docker.list_running():
            self._register(container)

    def on_container(self, action, container):
        self._tell("on_event", action, container.name)
        self._register(container)
        if self.router:
            self.router.update_devices()
            self._loop.call_later(_NOTICE_S, self.router.network_status.feed.advance)

    async def request_address(self, container, network):
        subnet = parse_cidr(network.subnet)
        last = self._table.containers.get(container.name, ())
        preferred = next((entry.cidr for entry in last if entry.network == network.id), None)
        return await self.request(
            subnet=subnet,
            ip_range=find_ip_range(network.options, network.subnet) or subnet,
            required=container.fixed and Cidr(container.fixed, subnet.prefix_len),
            preferred=None if container.fixed else preferred,
        )

    async def request(self, **fields):
        request = messages.GrantRequest(deadline=self._loop.time() + _REQUEST_S, **fields)
        self._replies[request] = reply = self._loop.create_future()
        self._tell("request", request)
        if isinstance(result := await reply, Exception):
            raise result
        return result

    def release(self, cidr, endpoint):
        self._tell("delete_endpoint", cidr.address, endpoint)
        self._tell("release", cidr)

    async def _watch(self, router):
        feed = router.network_status.feed
        revision = ""
        while await feed.watch(revision):
            revision = feed.revision
            feed.report(revision, await self.networks.sync(router.networks.networks()))

    def _register(self, container):
        if self.router and container.cidr:
            key = self._docker.networks[container.network].options.get(SHARED_KEY_OPTION)
            endpoint = EndpointRecord(
                network_id=f"key:{key}" if key else MESH_NETWORK,
                network_name=container.network,
                addresses=(container.cidr.address,),
                is_isolated=bool(key),
            )
            self.router.put_record(ContainerRecord(container.name, container.name, endpoints=(endpoint,)))
        elif self.router:
            self.router.remove_record(container.name)

    def _tell(self, method, *arguments):
        """Pass an input to the core, and carry out its actions."""
        if self._is_stopped:
            return
        getattr(self._core, method)(*arguments, self._loop.time())
        self._table.save(self._journal)
        while (action := self._core.next_event()) is not None:
            if not isinstance(action, messages.Reply):
                self.spawn(self._call(action))
            elif not (reply := self._replies.pop(action.request)).done():
                reply.set_result(action.result)
        wake_at = self._core.next_wake()
        if wake_at is not None and (self._timer is None or wake_at < self._timer.when()):
            if self._timer:
                self._timer.cancel()
            self._timer = self._loop.call_at(wake_at, self._wake)

    def _wake(self):
        self._timer = None
        self._tell("on_wake")

    async def _call(self, call):
        try:
            result = await self._perform(call)
        except WeaveError as error:
            result = error
        self._tell("on_result", call, result)

    async def _perform(self, call):
        match call:
            case messages.Probe():
                users = (entry for entry in self._docker.list_running() if entry.name != call.excluding)
                return any(user.cidr.address == call.address for user in users)
            case messages.ReadContainers():
                return self._docker.read_containers(call)
        if self.router is None:
            raise RouterUnreachableError("the router is down")
        service = self.router.addresses
        match call:
            case messages.ReadUsage():
                return self._docker.read_usage(call, service.owned())
            case messages.CheckExhausted():
                return self.router.is_exhausted()
            case messages.Release():
                with suppress(RouterError):  # it was not allocated
                    service.delete(call.key.owner, reuse_last=True)
                return None
            case messages.Allocate():
                if cidr := await service.allocate(ANONYMOUS_OWNER, call.ip_range, is_container=False):
                    return cidr
            case messages.Claim():
                if await service.claim(
                    call.owner,
                    call.cidr,
                    is_in_use=call.is_in_use,
                    is_container=call.is_container,
                    is_local_only=call.is_local_only,
                ):
                    return None
        raise RouterUnreachableError("the router has stopped")
