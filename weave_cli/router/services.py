"""What the options say of this router: its name, and which services it has."""

from __future__ import annotations

import os
import random
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from weave_cli.base.control_socket import RUN_DIRECTORY, TcpChanges, control_socket
from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.base.password_file import read_password_file, split_passwords
from weave_cli.router.dns.registry.former_names import save_former_names, take_former_names
from weave_cli.router.dns.registry.kept_names import KeptNames
from weave_cli.router.dns.registry.recovery import RecoveringNames
from weave_cli.router.dns.registry.registry import CHANNEL as NAME_CHANNEL
from weave_cli.router.dns.registry.registry import CHANNEL6, NameRegistry
from weave_cli.router.dns.server.address import DnsAddressFollower
from weave_cli.router.dns.server.recursion import RecursionPolicy
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.http.clients import ApiClients
from weave_cli.router.http.roles import RouterService
from weave_cli.router.http.server import ApiServer
from weave_cli.router.ipam.allocator import Allocator, InitialRing
from weave_cli.router.ipam.messages import CHANNEL as ADDRESS_CHANNEL
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.options import Options
from weave_cli.router.peers.name_history import find_replacement, joins_existing_mesh
from weave_cli.router.peers.transport import Introduction
from weave_cli.router.store.database import Store
from weave_cli.router.wire.intro import Features


def choose_name(options: Options, store: Store, uid: int) -> PeerName:
    """The name that was asked for, that of an earlier life, or one made from what this machine is.

    `weave rejoin` replaces each of them.
    """
    name = options.name or store.peer_name()
    if not name:
        from weave_cli.host.system.identity import choose_peer_name

        name = choose_peer_name(random.Random(uid), root=HOST_FILES if HOST_FILES.is_dir() else Path("/"))
    return find_replacement(store, name)


def name_responder(name: PeerName, nickname: str) -> str:
    """The DNS label under which this host answers connectivity tests."""
    label = re.sub(r"[^a-z0-9]+", "-", nickname.lower()).strip("-")[:40]
    return f"weave-test-{label or 'host'}-{format_peer_name(name).replace(':', '')}"


def make_introduction(options: Options, features: Callable[[str], Features]) -> Introduction:
    """With a password, each time with a key pair of its own. Raises UsageError if its file is none."""
    lowest = options.lowest_protocol_version
    if options.password_file is None:
        return Introduction(features=features, host=options.host, lowest_version=lowest)
    from weave_cli.router.wire.session_keys import KEY_SIZE, Secret

    password, old_password = split_passwords(read_password_file(options.password_file))
    return Introduction(
        features=features,
        host=options.host,
        make_secret=lambda: Secret(password, os.urandom(KEY_SIZE), old_password),
        has_old_password=old_password is not None,
        lowest_version=lowest,
    )


def make_allocator(
    options: Options,
    *,
    name: PeerName,
    uid: int,
    node: MeshNode,
    store: Store,
    refusal: Callable[[], str | None],
    list_targets: Callable[[], Sequence[str]],
) -> Allocator | None:
    """None without an address range. list_targets: the peers that the operator wants."""
    if options.address_range is None or options.default_subnet is None:
        return None
    has_rejoined = joins_existing_mesh(store)
    allocator = Allocator(
        name=name,
        uid=uid,
        nickname=options.nickname,
        whole=options.address_range.network,
        default_subnet=options.default_subnet,
        setup=InitialRing(
            peer_count=options.first_ring.peer_count,
            seeds=() if has_rejoined else options.first_ring.seeds,
            is_observer=has_rejoined or options.first_ring.is_observer,
            list_targets=list_targets,
            count_hosts=node.count_hosts,
        ),
        journal=store,
        saved=store.load(),
        directory=node,
        rng=random.Random(uid + 2),
        refusal=refusal,
    )
    node.open_channel(ADDRESS_CHANNEL, allocator)
    return allocator


def make_registry(options: Options, name: PeerName, node: MeshNode) -> NameRegistry | None:
    """None without weaveDNS."""
    if options.dns_listen is None:
        return None
    registry = NameRegistry(
        name=name, domain=options.dns_domain, directory=node, default_subnet=options.default_subnet
    )
    node.open_channel(NAME_CHANNEL, registry)
    node.open_channel(CHANNEL6, registry.ipv6)
    return registry


def make_dns(
    options: Options,
    registry: NameRegistry | None,
    clock: Callable[[], float],
    pump: Callable[[], None],
    store: Store,
    redirect: Callable[[str, tuple[str, ...]], Awaitable[None]],
) -> tuple[DnsServer | None, NameRecordService | None]:
    """The server, and the API's service for names; both are None without weaveDNS.

    redirect: as DnsAddressFollower calls it.
    """
    if registry is None or options.dns_listen is None:
        return None, None
    address, port = options.dns_listen
    names = RecoveringNames(registry, take_former_names(store, clock()), time.monotonic)
    follows = options.dns_follows_bridge
    recursion = RecursionPolicy(options.dns_allow_recursion, options.docker_bridge)
    server = DnsServer(
        listen_address=address,
        port=port,
        registry=names,
        domain=registry.domain,
        ttl=options.dns_ttl,
        resolv_conf=Path(options.resolv_conf),
        # An engine without bridge must not end the router.
        address_may_come=options.dns_follows_bridge,
        is_complete=names.is_complete,
        # On Docker's bridge, the firewall keeps other machines out.
        may_recurse=(lambda client: True) if follows else recursion.allows,
    )
    return server, NameRecordService(
        registry,
        server,
        clock,
        pump,
        KeptNames(store),
        DnsAddressFollower(server, options.docker_bridge, store, redirect=redirect) if follows else None,
        lambda entries: save_former_names(
            store, entries, clock(), () if names.is_complete() else names.list_missing()
        ),
        names.remove,
    )


def make_apis(options: Options, router: RouterService) -> list[ApiServer]:
    """In the order of their start: who finds the TCP port open can use the sockets, too."""
    changes = options.http_changes or (TcpChanges.NOBODY if options.control_sockets else TcpChanges.ROOT)
    is_on_host = any(path.startswith(RUN_DIRECTORY) for path in options.control_sockets)
    shown = control_socket(options.http_address) if is_on_host else None
    clients = ApiClients()
    apis = [ApiServer(router, path, clients=clients) for path in options.control_sockets]
    apis.append(ApiServer(router, options.http_address, changes=changes, root_socket=shown, clients=clients))
    if options.status_address is not None:
        apis.append(ApiServer(router, options.status_address, is_read_only=True, clients=clients))
    if options.metrics_address is not None:
        apis.append(ApiServer(router, options.metrics_address, is_read_only=True, has_only_metrics=True))
    return apis
