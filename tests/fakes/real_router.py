"""A router without data path and DNS server, but with the real mesh node, allocator, registry and HTTP API.

It is configured like the router whose API was recorded in tests/vectors/http-samples.json.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, cast
from unittest.mock import AsyncMock

import aiohttp
from yarl import URL

from tests.fakes.allocator_parts import build_stand_ins
from tests.fakes.mesh_nodes import make_node
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.firewall.facts import Exposure
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.net.networks import Network
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager
from weave_cli.router.datapath.sleeve.tap_fdb import TapFdb
from weave_cli.router.discovery.subsystem import DiscoverySubsystem
from weave_cli.router.dns.records.replication import RecordReplicator
from weave_cli.router.dns.registry.previous_names import RecoveringNames
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.stored_names import PersistentNames
from weave_cli.router.dns.reporting import report_names
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.http.discovery_server import DiscoveryServer
from weave_cli.router.http.server import ApiServer
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.reporting import report_addresses
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.mesh.events import Dial
from weave_cli.router.mesh.name_conflicts import NameConflicts
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.networks.monitor import NetworkMonitor
from weave_cli.router.networks.placement import SubnetSurvey
from weave_cli.router.networks.status import NetworkStatus
from weave_cli.router.options import parse_options
from weave_cli.router.peers.configured_peers import resolve_targets
from weave_cli.router.peers.peer_contacts import UnreachablePeer
from weave_cli.router.placements.subsystem import PlacementSubsystem
from weave_cli.router.reporting import make_report
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Gossip, Tag, encode_gossip
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import RejoinResult
from weave_cli.store.database import Store

US: Final = PeerName(0x7A0000000001)
THEM: Final = PeerName(0x7A0000000002)
_RANGE: Final = parse_cidr("10.32.0.0/12")
_CONNECTION: Final = 1

Request = Callable[..., Coroutine[Any, Any, aiohttp.ClientResponse]]


async def _ignore_networks(_isolated_networks: frozenset[Network]) -> dict[Network, Any]:
    """There is no data path."""
    return {}


class _Connections:
    """The data path's connections, as far as the report needs them."""

    def attributes(self, conn_id: int) -> dict[str, Any]:
        return {"name": "vxlan", "mtu": 1450}

    def fallback(self, conn_id: int) -> None:
        return None

    def is_only_sleeve_down(self, conn_id: int) -> bool:
        return False

    def seconds_unchanged(self, conn_id: int) -> int:
        return 5

    def diagnostics(self) -> dict[str, Any]:
        return {"vxlan": None, "sleeve": None}


def report_node(
    node: Any,
    overlays: Any,
    *,
    now: float,
    is_ready: bool = True,
    unreachable: Sequence[UnreachablePeer] = (),
) -> Report:
    """The report of a router named host1 that has only this mesh node and these overlay connections."""
    options = parse_options(["--nickname=host1"])
    context: Any = SimpleNamespace(name=US, options=options, node=node, clock=lambda: now, to_unix=float)
    peers: Any = SimpleNamespace(
        targets=SimpleNamespace(wanted=lambda: list(node.direct.texts())),
        finder=SimpleNamespace(list_departed=set, nat=SimpleNamespace(report=list)),
        contacts=SimpleNamespace(unreachable=lambda: unreachable, list_silent=list, list_refused=list),
        monitor=SimpleNamespace(outages=SimpleNamespace(report=lambda now: None)),
        find_udp_source=lambda conn_id: "",
        listen_address=SimpleNamespace(missing=""),
        guard=SimpleNamespace(conflicts=NameConflicts(US, uid=1, since=0)),
        runner=SimpleNamespace(
            terminations=0,
            is_encrypted=lambda conn_id: False,
            round_trip_us=lambda conn_id: 310,
            transport=SimpleNamespace(
                old_password_users=lambda: None, unknown_routers=SimpleNamespace(report=lambda now: [])
            ),
        ),
    )
    datapath: Any = SimpleNamespace(
        core=SimpleNamespace(connections=overlays, macs=TapFdb()),
        shortcut=SimpleNamespace(report=lambda: None),
    )
    return make_report(context, peers, datapath, is_ready=is_ready)


class _DnsServer:
    listen_address = "0.0.0.0"
    endpoint = "0.0.0.0:53"
    port = 53
    ttl = 1

    def upstream_servers(self) -> tuple[str, ...]:
        return ()


@dataclass
class Clock:
    """A clock that tests advance manually."""

    now: float = 1_795_479_981.0

    def __call__(self) -> float:
        return self.now


class ApiRouter:
    """Implements RouterService. `pump` works like the router's, but sends no messages."""

    instance = "4711"
    is_ready = True
    members = None

    def __init__(
        self, path: Path, *, setup: IpamInit | None = None, changes: TcpChanges = TcpChanges.ANYONE
    ) -> None:
        self.clock = Clock()
        self.store = Store(path)
        self.journal = SqliteJournal(self.store)
        self.journal.save_peer_name(US)
        self.dialled: list[str] = []
        self.has_left = False
        self.refusal: WeaveError | None = None
        """The error that exposing an address fails with."""
        self.node = make_node(US, nickname="host1", uid=14426972436058449871, short_id=1731, now=self.clock())
        self.allocator = Allocator(
            AddressPool(US, _RANGE.network, self.journal, self.journal.load()),
            Election(
                NodeId(US, 14426972436058449871),
                setup or IpamInit(),
                list_targets=tuple,
                count_hosts=len,
                count_voters=lambda: 0,
            ),
            nickname="host1",
            default_subnet=_RANGE,
            refusal=lambda: None,
            build_parts=build_stand_ins,
            directory=self.node,
            rng=random.Random(2),
        )
        self.registry = NameRegistry(name=US, domain="weave.local.", directory=self.node)
        self.node.open_channel("IPallocation", self.allocator.exchange)
        self.node.open_channel("nameserver", self.registry)
        self.addresses = AllocatorService(
            self.allocator,
            self.clock,
            self.pump,
            list_networks=tuple,
            find_hazard=lambda address, offset: None,
            find_refusal=lambda peer: "",
        )
        self.records = RecordReplicator(US, self.node)
        self.node.open_channel("containers", self.records)
        self.names = NameRecordService(
            self.registry,
            cast(Any, _DnsServer()),
            self.clock,
            self.pump,
            persistent=PersistentNames(self.store),
            former=RecoveringNames(self.registry, [], self.clock),
            containers=self.records,
            set_port_published=AsyncMock(),
        )
        pump = SimpleNamespace(run=self.pump, run_for_caller=self.pump)
        context: Any = SimpleNamespace(
            name=US,
            uid=self.instance,
            limit=NetworkLimit(),
            node=self.node,
            store=self.store,
            pump=pump,
            clock=self.clock,
            unix_time=self.clock,
            to_unix=float,
        )
        reachability: Any = SimpleNamespace(silent=frozenset(), revoked=frozenset(), list_owners=tuple)
        self.discovery = DiscoverySubsystem(
            context, reachability, lambda *arguments: DiscoveryServer(*arguments, path.parent / "d")
        )
        self.node.open_channel("discovery", self.discovery)
        self.exposed: tuple[Exposure, ...] = ()
        """The addresses that the bridge should have."""
        self.ipv6_subnets = Ipv6Subnets()
        self.exposures = ExposureManager(self.store, self.set_exposures, self.pump, self.ipv6_subnets)
        self.exposures._is_recalled.set()  # there is no earlier run to restore
        self.isolated_networks = IsolatedNetworkManager(
            US,
            6784,
            lambda: 1450,
            _ignore_networks,
            tunnel=None,
            has_vxlan6=lambda: False,
            source=None,
            limit=NetworkLimit(),
        )
        channel = NetworkChannel(
            US, self.node, on_change=lambda: None, on_defined=lambda: None, is_owner_away=lambda: False
        )
        self.node.open_channel("networks", channel)
        monitor = NetworkMonitor(context, channel, on_applied=lambda: None, on_sync=lambda: None)
        inquiries: Any = SimpleNamespace(ask_all=lambda *_: asyncio.sleep(0, {}))
        self.network_status = NetworkStatus(self.node, channel, monitor, inquiries, count_free=lambda _: 0)
        self.networks = NetworkDirectory(
            channel,
            self.store,
            FormerBlocks(list, lambda peer: True),
            whole=_RANGE,
            default=_RANGE,
            nickname_of=self.node.nickname_of,
            clock=self.clock,
            pump=self.pump,
            survey=lambda: asyncio.sleep(0, SubnetSurvey()),
            find_mtu=lambda: None,
        )
        self.placements = PlacementSubsystem(context, tuple, lambda project, service: False)
        self.placements.start()
        self.server = ApiServer(self, "127.0.0.1:0", changes=changes)

    def meet(self, topology: bytes, *, nickname: str = "host2") -> None:
        """Connect to the other peer and receive its topology gossip."""
        now = self.clock()
        features = Features(name=THEM, nickname=nickname, uid=17964041198233665175, conn_id=1, short_id=692)
        self.node.add_connection(
            _CONNECTION, features, address="10.198.0.2:47529", outbound=False, connection_uid=1, now=now
        )
        self.node.connection_established(_CONNECTION, now)
        self.node.receive(_CONNECTION, Tag.GOSSIP, encode_gossip(Gossip("topology", THEM, topology)), now)
        self.pump()

    async def start(self) -> str:
        """Start the API and return its base URL."""
        await self.server.start()
        return f"http://127.0.0.1:{self.server.port}"

    async def stop(self) -> None:
        await self.server.stop()
        self.store.close()

    def pump(self) -> None:
        self.store.commit()
        self.addresses.deliver()
        # The node batches changes briefly before it acts; run those timers immediately.
        while (wake := self.node.next_wake()) < self.clock() + 1:
            self.node.on_wake(wake)
        while event := self.node.next_event():
            if isinstance(event, Dial):
                self.dialled.append(event.address)

    async def rejoin(self) -> RejoinResult:
        return RejoinResult.NOTHING

    async def inquire(self, want: str, about: Sequence[str] = ()) -> list[dict[str, Any]]:
        if want != "facts":
            raise UsageError(f"unknown inquiry {want!r}")
        return [{"name": "7a:42:00:00:00:02", "nickname": "host2", "content": {"mtu": 1450}}]

    async def set_exposures(self, exposures: tuple[Exposure, ...]) -> None:
        if self.refusal:
            raise self.refusal
        self.exposed = exposures

    # RouterService

    def report(self) -> Report:
        report = report_node(self.node, _Connections(), now=self.clock(), is_ready=self.is_ready)
        report["IPAM"] = report_addresses(self.allocator)
        report["DNS"] = report_names(self.registry, self.names.server, self.records.table)
        return report

    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        targets, errors = await resolve_targets(peers)
        self.node.connect(targets, replace=replace, now=self.clock())
        self.pump()
        return errors

    def forget(self, peers: Sequence[str]) -> None:
        self.node.forget(peers, self.clock())
        self.pump()

    async def leave(self) -> None:
        self.has_left = True
        self.allocator.departures.leave(self.clock())
        self.pump()


@asynccontextmanager
async def running(router: ApiRouter) -> AsyncIterator[Request]:
    """Start the API and yield a client: `await request(method, path, **kwargs)`, with the body read."""
    base = await router.start()
    async with aiohttp.ClientSession() as session:

        async def request(method: str, path: str, **kwargs: Any) -> aiohttp.ClientResponse:
            async with session.request(method, URL(base + path, encoded=True), **kwargs) as response:
                await response.read()
            return response

        try:
            yield request
        finally:
            await router.stop()
