"""Whole routers on Docker hosts: LeaseNetwork's cores, with the real shared networks and address service."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack, suppress
from functools import partial
from unittest.mock import patch

from tests.fakes.router_disk import DiskCopy, MemoryStore
from tests.sim.addresses.daemon import MemoryJournal
from tests.sim.docker_host import Docker, Plugin
from tests.sim.event_loop import SimulatedLoop
from tests.sim.lease_network import LeaseNetwork
from weave_cli.base.clock import same_time
from weave_cli.base.errors import WeaveError
from weave_cli.net.addresses import parse_address
from weave_cli.net.ipam_init import IpamInit
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router import assembly
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.dns.records.messages import CHANNEL as RECORDS
from weave_cli.router.dns.records.replication import RecordReplicator
from weave_cli.router.ipam import subsystem as ipam
from weave_cli.router.networks import channel, host_reports
from weave_cli.router.networks import subsystem as networks
from weave_cli.router.networks.placement import SubnetSurvey, list_blocks
from weave_cli.router.options import parse_options
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router.peers.inquiry_messages import CHANNEL as INQUIRIES
from weave_cli.router_api.report.duplicate_addresses import make_key
from weave_cli.router_api.shared_networks import NetworkRequest

#: Small, so that blocks are often reused.
_RANGE = "10.32.0.0/22"
_OPTIONS = parse_options(["--ipalloc-range", _RANGE])
#: The others belong to the cores, which have opened them, or to parts that are not simulated.
_CHANNELS = (RECORDS, host_reports.CHANNEL, channel.CHANNEL, INQUIRIES)
#: Enough for tasks that wait for nothing.
_MOMENT_S = 0.001


class _Stub:
    """A part that is not simulated, and accepts any use. A Mock would slow the simulation down."""

    def __init__(self, **attributes) -> None:
        vars(self).update(attributes)

    def __getattr__(self, _name: str) -> _Stub:
        return _Stub()

    def __call__(self, *_, **__) -> _Stub:
        return _Stub()


class _StubSubsystem(_Stub, Subsystem):
    """A subsystem that brings nothing but the given attributes."""


class Router(assembly.Router):
    """One run of the real assembly around the simulated cores, without data path, connections and API."""

    def __init__(self, host: Host) -> None:
        mesh, number = host.mesh, host.number
        core = mesh.cores[number]
        self._host = host
        self._clock = partial(mesh.time_at, number)
        self.node = core.node
        self.allocator = core.allocator
        self.records = RecordReplicator(core.node.local_peer.name, core.node)
        datapath = _Stub(
            upkeep=_Stub(find_mtu=lambda: None),
            report_isolated_networks_to=partial(setattr, self, "_announce"),
        )
        self._context = self._build_context()
        inquiries = InquiryService(self._context)
        peers = _StubSubsystem(
            guard=_StubSubsystem(),
            contacts=_Stub(find_refusal=lambda peer: "", nicknames=dict),
            inquiries=inquiries,
            channels={INQUIRIES: inquiries},
        )
        subsystems = _replace(
            assembly,
            Store=None,
            SqliteJournal=_Stub(),
            DataPathSubsystem=_StubSubsystem(core=datapath, mac_withdrawal=_StubSubsystem()),
            DnsSubsystem=_StubSubsystem(
                registry=core.registry,
                records=self.records,
                channels={RECORDS: self.records},
                peers_forgotten=lambda names: core.registry.peers_forgotten(names, self._clock()),
            ),
            PeersSubsystem=peers,
            DiscoverySubsystem=_StubSubsystem(),
            ExposeSubsystem=_StubSubsystem(),
            ApiSubsystem=_Stub(),
        )
        cores = _replace(
            ipam,
            AddressPool=core.allocator.pool,
            Founding=core.founding,
            Merging=core.merging,
            Reserves=core.allocator.reserves,
            Leases=mesh.leases[number],
        )
        with (
            subsystems,
            cores,
            patch.object(ipam, "Allocator", self._reuse_allocator),
            patch.object(networks, "report_in_use", self._report_in_use),
            patch.object(core.node, "open_channel", partial(self._open_channel, core.node.open_channel)),
        ):
            super().__init__(_OPTIONS)
        self.shared = self._shared_networks
        self.addresses.networks_changed = partial(self._networks_changed, self.addresses.networks_changed)
        if host.is_old:
            self.shared.monitor.arbiter.update = lambda now: False

    def _reuse_allocator(self, *_, build_parts, **__):
        build_parts(self.allocator)
        return self.allocator

    def start(self) -> None:
        self.update_devices()
        self.shared.start()

    def stop(self) -> None:
        self.shared.stop()
        self._ipam.stop()

    def report(self):
        report = {}
        self.shared.add_to(report)
        return report

    def is_exhausted(self) -> bool:
        return self.allocator.may_move_space() and bool(self.allocator.view().pending_allocations)

    def update_devices(self) -> None:
        docker = self._host.docker
        isolated = (container for container in docker.list_running() if container.network != "weave")
        self._announce(frozenset(docker.find_devices(container).vni for container in isolated))

    def put_record(self, record) -> None:
        self.records.put(record, self._clock())
        self._pump()

    def remove_record(self, container: str) -> None:
        self.records.remove(container, self._clock())
        self._pump()

    def _pump(self) -> None:
        if self._host.router is self:
            self._host.mesh.drain(self._host.mesh.stations[self._host.number])

    def _make_context(self, _options, _store, _journal) -> RouterContext:
        return self._context

    def _build_context(self) -> RouterContext:
        return RouterContext(
            options=_OPTIONS,
            name=self.node.local_peer.name,
            uid=self.node.local_peer.uid,
            resumes=False,
            clock=self._clock,
            to_unix=same_time,
            store=self._host.mesh.hosts[self._host.number].store,
            node=self.node,
            pump=_Stub(run=self._pump, run_for_caller=self._pump),
            limit=NetworkLimit(),
        )

    def _open_channel(self, open_channel, name: str, gossiper) -> None:
        if name in _CHANNELS and not (self._host.is_old and name == host_reports.CHANNEL):
            open_channel(name, gossiper)

    def _networks_changed(self, update_addresses) -> None:
        update_addresses()
        self._host.mesh.on_defined(self._host)

    async def _report_in_use(self, keys):
        docker = self._host.docker
        used = {
            make_key(docker.find_devices(user).bridge, user.cidr.address) for user in docker.list_running()
        }
        return {"inUse": sorted(used.intersection(keys))}


def _replace(module, **instances):
    """A patch in which each of these classes returns the given instance."""
    classes = {name: lambda *_, instance=instance, **__: instance for name, instance in instances.items()}
    return patch.multiple(module, **classes)


async def _survey_blocks(_inquiries, whole) -> SubnetSurvey:
    return SubnetSurvey(free_blocks=list_blocks(whole), is_preferred_free=True)


class Host:
    """The operator's view of a host. An old host has no arbiter and sends no reports, like 0.5.0."""

    def __init__(self, mesh: Mesh, number: int, *, is_old: bool) -> None:
        self.mesh = mesh
        self.number = number
        self.name = f"host{number}"
        self.is_old = is_old
        self.router: Router | None = None
        self._install()

    def create_network(
        self, name: str, subnet: str | None = None, options=None, *, is_internal=False
    ) -> bool:
        directory = self.router.networks
        request = NetworkRequest(subnet=subnet or "", options=options or {}, is_internal=is_internal)
        return self._command(directory.create(name, request))

    def remove_network(self, name: str) -> bool:
        async def remove() -> None:
            self.router.networks.remove(name)

        return self._command(remove())

    def run(self, network: str, fixed: str = ""):
        """Create a container and begin to start it."""
        container = self.docker.create(
            self.mesh.name_container(), network, parse_address(fixed) if fixed else None
        )
        self.start(container)
        return container

    def start(self, container) -> None:
        self.docker.plugin.spawn(self.docker.start(container))

    def stop_router(self) -> None:
        router, self.router = self.router, None
        if router:
            self.docker.plugin.attach(None)
            self.mesh.stop(self.number)
            router.stop()

    def start_router(self) -> None:
        self.stop_router()
        self.mesh.restart_with(self.number)

    def power_off(self) -> None:
        self.stop_router()
        self.docker.plugin.stop()
        self._restarting = self.docker.list_running()
        for container in self._restarting:
            container.cidr = None

    def boot(self) -> None:
        self.docker.plugin = Plugin(self.docker, self._journal, self._facts)
        self.start_router()
        for container in self._restarting:
            self.start(container)

    def reset(self) -> None:
        """`weave reset`, which hands the addresses over to a host in reach. `boot` launches again."""
        for container in list(self.docker.containers.values()):
            self.docker.remove(container)
        self.mesh.cores[self.number].founding.leave()
        self._command(self.router.addresses.leave())
        self.mesh.run_for(0.3)
        self.power_off()
        stored = self.mesh.hosts[self.number]
        stored.disk.load(DiskCopy())
        stored.store = MemoryStore()
        self.mesh.lease_hosts[self.number].disk.clear()
        self._install()

    def remove_peer(self, other: Host) -> bool:
        return self._command(self.router.addresses.remove_peer(other.name))

    def rejoin(self) -> None:
        now = self.mesh.time_at(self.number)
        if self.router.allocator.rejoin(now):
            self.router.node.retry(now)
            self.mesh.drain(self.mesh.stations[self.number])
            self.docker.plugin.resync()

    def list_problems(self) -> set[tuple[str, str, str]]:
        rows = self.router.report().get("NetworkProblems", ())
        return {(row["NickName"], row["Network"], row["State"]) for row in rows}

    def _install(self) -> None:
        self._journal = MemoryJournal()
        self._facts = {}
        self._restarting = []
        self.docker = Docker(self.mesh.whole, lambda container: self.mesh.on_started(self, container))
        self.docker.plugin = Plugin(self.docker, self._journal, self._facts)

    def _command(self, work) -> bool:
        """Wait for a request to the router, and return whether it has succeeded."""

        async def run() -> bool:
            with suppress(WeaveError):
                await work
                return True
            return False

        task = asyncio.create_task(run())
        self.mesh.run_for(_MOMENT_S)
        assert self.mesh.run_until(task.done, 30), "the router does not respond"
        return task.result()


class Mesh(LeaseNetwork):
    """Hosts on which weave is launched without peers. Use it in a `with` statement."""

    def __init__(self, seed: int, kinds: str, *, discovery: bool = True, clock_offsets=()) -> None:
        """kinds: a letter per host: p(ermanent), e(phemeral) or o(ld)."""
        self._arguments = (seed, kinds, discovery)
        self._first_offsets = clock_offsets
        self._stack = ExitStack()
        self.machines: list[Host] = []

    def __enter__(self) -> Mesh:
        seed, kinds, discovery = self._arguments
        self._loop = self._stack.enter_context(SimulatedLoop(lambda: self.now, self._later))
        self._stack.enter_context(patch("weave_cli.router.networks.subsystem.InternalDnsSockets", _Stub()))
        self._stack.enter_context(patch.multiple(networks, survey_blocks=_survey_blocks))
        super().__init__(seed, kinds, whole=_RANGE, discovery=discovery)
        self.spread = 20
        return self

    def __exit__(self, *_) -> None:
        with self._stack:
            for host in self.machines:
                host.power_off()
            self._loop.cancel_tasks()
            self.run_for(_MOMENT_S)

    def add(self, count: int, **options):
        self.make_setup = lambda _: IpamInit()
        self.clock_offsets.update(self._first_offsets)
        _, kinds, _ = self._arguments
        self.machines = [Host(self, number, is_old=kind == "o") for number, kind in enumerate(kinds, 1)]
        return super().add(count, **options)

    def name_container(self) -> str:
        return f"c{next(self._numbers)}"

    def split(self, *numbers: int) -> None:
        """Cut these hosts off from the others."""
        self.partition([], numbers)
        self.run_for(5)

    def meet(self) -> None:
        """End the partition, and let each host dial the one before it, if there is one, at once."""
        self.heal()
        for number in self.running():
            self.targets.pop(number, None)
            self.connect(number, *[other for other in self.stations if other < number][-1:])

    # Hooks for checks

    def on_defined(self, host: Host) -> None:
        """Called when a host's definitions have changed."""

    def on_started(self, host: Host, container) -> None:
        """Called when a container has got its interface."""

    # FakeNetwork hooks

    def next_wake(self, station) -> float:
        wake = self.machines[station.number - 1].router.records.next_wake()
        return min(super().next_wake(station), float("inf") if wake is None else wake)

    def on_wake(self, station) -> None:
        super().on_wake(station)
        self.machines[station.number - 1].router.records.on_wake(self.time_at(station.number))

    def on_message(self, station, tag: int, payload: bytes) -> None:
        """The other simulations check the messages, which takes a third of their time."""

    def drain(self, station) -> None:
        if station.is_up:
            super().drain(station)

    def _build(self, station) -> None:
        super()._build(station)
        host = self.machines[station.number - 1]
        self.lease_hosts[host.number].on_rejoined = lambda: self._loop.call_soon(host.docker.plugin.resync)
        host.router = Router(host)
        host.router.start()
        host.docker.plugin.attach(host.router)

    def _on_forgotten(self, number: int, names) -> None:
        self.machines[number - 1].router.peers_forgotten(names)

    def _process_outcomes(self, number: int) -> None:
        host = self.machines[number - 1]
        host.router.addresses.deliver()
        lost = self.lease_hosts[number].lost
        while lost:
            owner, _ = lost.pop()
            for container in host.docker.list_running():
                if container.cidr.address == parse_address(owner):
                    self._loop.call_soon(host.docker.stop, container)
