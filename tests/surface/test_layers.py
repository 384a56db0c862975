"""Which package may import which (docs/internals/architecture.md), and which may use each library.

A new dependency is a visible line here. Imports inside functions and below TYPE_CHECKING count too.
"""

from __future__ import annotations

import ast
from collections.abc import Mapping
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

import weave_cli

_ROOT = Path(weave_cli.__file__).parent

#: Folders below weave_cli, lowest layer first. Each imports only from lower layers.
LAYERS = (
    ("weave_cli",),
    ("base",),
    ("net",),
    ("daemon",),
    ("host", "engine", "router_api"),
    ("diagnosis", "store"),
    ("addresses", "deploy"),
    ("local",),
    ("attach",),
    ("lifecycle", "registrar"),
    ("cli", "router", "plugin", "proxy"),
    ("__main__",),
)
#: The same for the folders below weave_cli/router.
ROUTER_LAYERS = (
    ("wire",),
    ("mesh", "options", "pump"),
    ("context",),
    ("datapath", "dns"),
    ("peers",),
    ("networks",),
    ("ipam",),
    ("discovery", "echo", "expose", "members", "placements"),
    ("reporting",),
    ("http",),
    ("weave_cli.router",),
)

#: Importers, what they must not import although it is in a lower layer, and why.
BANS = (
    ("router", "engine addresses deploy local attach registrar", "the router does not use Docker"),
    ("router plugin proxy", "lifecycle", "only commands start and stop daemons"),
    ("plugin proxy", "store", "the router's database is not theirs"),
    ("deploy.image", "router_api", "the image is built before a router runs"),
    ("router.datapath.forwarder", "router.wire router.mesh", "a separate process that must start quickly"),
)

#: Library -> the only packages that may import it.
LIBRARIES: Mapping[str, tuple[str, ...]] = {
    "docker": ("weave_cli.engine", "weave_cli.deploy", "weave_cli.deploy.image.builder"),
    "requests": (
        "weave_cli.deploy.helper.helper_container",
        "weave_cli.engine",
        "weave_cli.deploy.image.builder",
    ),
    "jeepney": ("weave_cli.host.system.system_bus",),
    "pyroute2": ("weave_cli.host",),
    "subprocess": (
        "weave_cli.host.system.binaries",
        "weave_cli.cli.commands.docker_command",
        "weave_cli.engine.connection.ssh_transport",
    ),
    "aiohttp": ("weave_cli.router.http",),
    "h11": ("weave_cli.daemon.http_streams", "weave_cli.plugin.server", "weave_cli.router_api.aio"),
    "dns": ("weave_cli.net.mdns", "weave_cli.router_api.dns_client"),
    "prometheus_client": ("weave_cli.router.http.metrics",),
    "nacl": (
        "weave_cli.net.host_keys",
        "weave_cli.router.container_files",
        "weave_cli.router.wire.session_keys",
        "weave_cli.router.datapath.forwarder.encryption",
    ),
    "ruamel": ("weave_cli.cli.place.yaml_edits",),
    "rich": ("weave_cli.cli",),
    "click": ("weave_cli.cli",),
    "sqlite3": (
        "weave_cli.store",
        "weave_cli.plugin",
        "weave_cli.daemon.sqlite_wal",
    ),
}

#: Packages without I/O: time and randomness are arguments.
PURE = (
    "weave_cli.addresses.attempt",
    "weave_cli.addresses.comparison",
    "weave_cli.addresses.controller",
    "weave_cli.addresses.grants",
    "weave_cli.addresses.messages",
    "weave_cli.addresses.states",
    "weave_cli.addresses.table",
    "weave_cli.base.backoff",
    "weave_cli.base.connection_failures",
    "weave_cli.base.durations",
    "weave_cli.base.error_codes",
    "weave_cli.base.host_port",
    "weave_cli.base.json_values",
    "weave_cli.base.constants",
    "weave_cli.base.peer_names",
    "weave_cli.cli.dns_default.daemon_json",
    "weave_cli.cli.doctor.connectivity.hosts",
    "weave_cli.cli.doctor.connectivity.results",
    "weave_cli.cli.forward.limited_targets",
    "weave_cli.engine.restarts.plugin_handshake",
    "weave_cli.lifecycle.planner",
    "weave_cli.lifecycle.rollback",
    "weave_cli.lifecycle.finish",
    "weave_cli.lifecycle.steps",
    "weave_cli.plugin.network_comparison",
    "weave_cli.router.networks.arbiter",
    "weave_cli.router.networks.duplicates",
    "weave_cli.router.networks.former_blocks",
    "weave_cli.router.networks.hazards",
    "weave_cli.router.networks.host_reports",
    "weave_cli.router.networks.options",
    "weave_cli.lifecycle.transaction",
    "weave_cli.cli.output.rendering",
    "weave_cli.cli.status.topology",
    "weave_cli.cli.status.topology_layout",
    "weave_cli.cli.status.topology_picture",
    "weave_cli.cli.status.topology_text",
    "weave_cli.deploy.config.extra_options",
    "weave_cli.deploy.config.flags",
    "weave_cli.deploy.helper.helper_request",
    "weave_cli.deploy.host_state",
    "weave_cli.deploy.config.launch_options",
    "weave_cli.deploy.specs",
    "weave_cli.engine.docker_network",
    "weave_cli.engine.container_values",
    "weave_cli.engine.managed_spec",
    "weave_cli.host.firewall.chains",
    "weave_cli.host.firewall.facts",
    "weave_cli.host.firewall.recorded_facts",
    "weave_cli.host.firewall.rule_values",
    "weave_cli.host.firewall.rules",
    "weave_cli.net.addresses",
    "weave_cli.net.hostname_rule",
    "weave_cli.proxy.http.http1",
    "weave_cli.net.ip_ranges",
    "weave_cli.net.ipam_init",
    "weave_cli.net.ipv6",
    "weave_cli.net.join_messages",
    "weave_cli.net.join_token",
    "weave_cli.net.network_definition",
    "weave_cli.net.networks",
    "weave_cli.net.overlays",
    "weave_cli.net.packets",
    "weave_cli.net.proxy_listeners",
    "weave_cli.net.search_domains",
    "weave_cli.proxy.http.exchange",
    "weave_cli.proxy.options",
    "weave_cli.proxy.rewriting.creation",
    "weave_cli.proxy.rewriting.documents",
    "weave_cli.proxy.rewriting.entrypoint",
    "weave_cli.proxy.rewriting.proxied",
    "weave_cli.router.datapath.announcements",
    "weave_cli.router.datapath.control_messages",
    "weave_cli.router.datapath.forwarder.checksum_offload",
    "weave_cli.router.datapath.forwarder.encryption",
    "weave_cli.router.datapath.forwarder.fragmentation",
    "weave_cli.router.datapath.forwarder.frame_switch",
    "weave_cli.router.datapath.forwarder.mac_table",
    "weave_cli.router.datapath.forwarder.messages",
    "weave_cli.router.datapath.forwarder.sleeve_packets",
    "weave_cli.router.datapath.forwarder.tcp_segments",
    "weave_cli.router.datapath.mtu.agreement",
    "weave_cli.router.datapath.mtu.channel",
    "weave_cli.router.datapath.overlay",
    "weave_cli.router.datapath.sleeve.connection",
    "weave_cli.router.datapath.sleeve.fragment_check",
    "weave_cli.router.datapath.sleeve.path_mtu",
    "weave_cli.router.datapath.sleeve.reply_address",
    "weave_cli.router.datapath.sleeve.silence_check",
    "weave_cli.router.datapath.sleeve.tap_fdb",
    "weave_cli.router.datapath.vxlan.connection",
    "weave_cli.router.datapath.vxlan.forwarding",
    "weave_cli.router.datapath.vxlan.heartbeat",
    "weave_cli.router.datapath.vxlan.path_check",
    "weave_cli.router.datapath.vxlan.path_mtu",
    "weave_cli.router.datapath.vxlan.reasons",
    "weave_cli.router.datapath.vxlan.wireguard",
    "weave_cli.router.datapath.withdrawals",
    "weave_cli.router.discovery.catalog",
    "weave_cli.router.discovery.filters",
    "weave_cli.router.discovery.messages",
    "weave_cli.router.discovery.publisher",
    "weave_cli.router.discovery.readers",
    "weave_cli.router.discovery.sites",
    "weave_cli.router.discovery.subscription",
    "weave_cli.router.discovery.traefik_labels",
    "weave_cli.router.dns.records.messages",
    "weave_cli.router.dns.records.replication",
    "weave_cli.router.dns.records.resolver",
    "weave_cli.router.dns.records.table",
    "weave_cli.router.dns.registry.entries",
    "weave_cli.router.dns.registry.filters",
    "weave_cli.router.dns.registry.gossip",
    "weave_cli.router.dns.registry.previous_names",
    "weave_cli.router.dns.registry.registry",
    "weave_cli.router.dns.registry.resolution",
    "weave_cli.router.dns.registry.table",
    "weave_cli.router.dns.server.queries",
    "weave_cli.router.dns.server.responses",
    "weave_cli.router.dns.server.upstream_order",
    "weave_cli.router.echo.echo_host",
    "weave_cli.router.echo.echo_host6",
    "weave_cli.router.ipam.address_pool",
    "weave_cli.router.ipam.allocator",
    "weave_cli.router.ipam.allocator_view",
    "weave_cli.router.ipam.allocation_queue",
    "weave_cli.router.ipam.claim_queue",
    "weave_cli.router.ipam.departures",
    "weave_cli.router.ipam.election",
    "weave_cli.router.ipam.fixed_addresses",
    "weave_cli.router.ipam.founding",
    "weave_cli.router.ipam.free_space",
    "weave_cli.router.ipam.interfaces",
    "weave_cli.router.ipam.leases.messages",
    "weave_cli.router.ipam.leases.rounds",
    "weave_cli.router.ipam.leases.table",
    "weave_cli.router.ipam.leases.voters",
    "weave_cli.router.ipam.leases.watcher",
    "weave_cli.router.ipam.leases.own_lease",
    "weave_cli.router.ipam.merge.messages",
    "weave_cli.router.ipam.merge.vote",
    "weave_cli.router.ipam.merge.channel",
    "weave_cli.router.ipam.messages",
    "weave_cli.router.ipam.nicknames",
    "weave_cli.router.ipam.operation_queue",
    "weave_cli.router.ipam.operations",
    "weave_cli.router.ipam.peer_wait",
    "weave_cli.router.ipam.reserve_policy",
    "weave_cli.router.ipam.reserves",
    "weave_cli.router.ipam.ring",
    "weave_cli.router.ipam.ring_exchange",
    "weave_cli.router.ipam.ring_merge",
    "weave_cli.router.ipam.ring_peers",
    "weave_cli.router.ipam.ring_sender",
    "weave_cli.router.ipam.space_requests",
    "weave_cli.router.members.channel",
    "weave_cli.router.members.invitations",
    "weave_cli.router.members.listing",
    "weave_cli.router.members.records",
    "weave_cli.router.members.roster",
    "weave_cli.router.mesh",
    "weave_cli.router.networks.internal_dns",
    "weave_cli.router.networks.internal_dns_tcp",
    "weave_cli.router.peers.address_book",
    "weave_cli.router.peers.inquiry_messages",
    "weave_cli.router.peers.other_addresses",
    "weave_cli.router.peers.unknown_routers",
    "weave_cli.store.formats",
    "weave_cli.router.wire",
    "weave_cli.router_api.container_calls",
    "weave_cli.router_api.container_records",
    "weave_cli.router_api.endpoints",
    "weave_cli.router_api.error_reasons",
    "weave_cli.diagnosis.connections",
    "weave_cli.diagnosis.findings",
    "weave_cli.diagnosis.report_findings",
    "weave_cli.diagnosis.summary",
    "weave_cli.router_api.report.dns",
    "weave_cli.router_api.report.ipam",
    "weave_cli.router_api.report.leaks",
    "weave_cli.router_api.report.mesh",
    "weave_cli.router_api.report.reports",
    "weave_cli.router_api.responses",
    "weave_cli.router_api.shared_networks",
)
_IMPURE = ("asyncio", "socket", "select", "selectors", "threading", "time", "os", "subprocess", "http", "ssl")


@pytest.mark.parametrize(("top", "layers"), [("weave_cli", LAYERS), ("weave_cli.router", ROUTER_LAYERS)])
def test_imports_go_to_lower_layers(top: str, layers: tuple[tuple[str, ...], ...]) -> None:
    level = {name: number for number, names in enumerate(layers) for name in names}
    directory = _ROOT.parent.joinpath(*top.split("."))
    assert {path.parent.name for path in directory.glob("*/__init__.py")} <= set(level)

    def folder(module: str) -> str:
        name = module.removeprefix(f"{top}.").partition(".")[0]
        return name if name in level else top

    assert [
        f"{importer} imports {imported}"
        for importer, imported in _imports()
        if _is_in(importer, top) and _is_in(imported, top) and folder(importer) != folder(imported)
        if level[folder(imported)] >= level[folder(importer)]
    ] == []


@pytest.mark.parametrize(("importers", "banned", "reason"), BANS)
def test_packages_do_not_import_banned_ones(importers: str, banned: str, reason: str) -> None:
    assert [
        f"{module} imports {imported}: {reason}"
        for module, imported in _imports()
        if any(_is_in(module, f"weave_cli.{name}") for name in importers.split())
        and any(_is_in(imported, f"weave_cli.{name}") for name in banned.split())
    ] == []


@pytest.mark.parametrize("library", LIBRARIES)
def test_libraries_are_used_where_allowed(library: str) -> None:
    packages = LIBRARIES[library]
    wrong = {
        module
        for module, imported in _imports()
        if _is_in(imported, library) and not any(_is_in(module, package) for package in packages)
    }
    assert wrong == set()


def test_pure_packages_do_no_io() -> None:
    wrong = [
        f"{module} imports {imported}"
        for module, imported in _imports()
        if any(_is_in(module, package) for package in PURE) and imported.partition(".")[0] in _IMPURE
    ]
    assert wrong == []


def test_pure_packages_get_randomness_as_an_argument() -> None:
    wrong = [
        f"{module}: random.{node.attr}"
        for module, tree in _trees()
        if any(_is_in(module, package) for package in PURE)
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "random"
        if node.attr != "Random"
    ]
    assert wrong == []


def test_environment_is_read_by_settings_alone() -> None:
    readers = {
        module
        for module, tree in _trees()
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute)
        and node.attr in ("environ", "getenv")
        and isinstance(node.value, ast.Name)
        and node.value.id == "os"
    }
    # engine/connection/sdk.py only hides DOCKER_CONFIG from the SDK, and restores it.
    assert readers == {"weave_cli.base.settings", "weave_cli.engine.connection.sdk"}


def test_no_modules_import_each_other():
    graph = TopologicalSorter()
    for importer, imported in _imports():
        graph.add(importer, imported)
    assert list(graph.static_order())  # raises CycleError


def test_no_package_is_a_catch_all() -> None:
    names = {module.rpartition(".")[2] for module, _ in _trees()}
    assert names & {"utils", "helpers", "common", "misc", "manager", "core"} == set()


def test_tables_name_packages_that_exist() -> None:
    modules = {module for module, _ in _trees()}
    packages = {*PURE, *(f"weave_cli.{name}" for ban in BANS for name in f"{ban[0]} {ban[1]}".split())}
    assert {
        package for package in packages if not any(_is_in(module, package) for module in modules)
    } == set()


def _is_in(module: str, package: str) -> bool:
    return module == package or module.startswith(f"{package}.")


@cache
def _imports() -> frozenset[tuple[str, str]]:
    """Importer and imported, as dotted names of modules; `from package import module` names the module."""
    known = {module for module, _ in _trees()}
    found: set[tuple[str, str]] = set()
    for module, tree in _trees():
        for node in ast.walk(tree):
            if isinstance(node, ast.Import):
                found.update((module, alias.name) for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and node.module:
                names = [f"{node.module}.{alias.name}" for alias in node.names]
                found.update((module, name if name in known else node.module) for name in names)
    return frozenset(found)


@cache
def _trees() -> tuple[tuple[str, ast.Module], ...]:
    return tuple(
        (_module_name(path), ast.parse(path.read_text(), filename=str(path)))
        for path in sorted(_ROOT.rglob("*.py"))
    )


def _module_name(path: Path) -> str:
    parts = path.relative_to(_ROOT.parent).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
