"""Which package may import which, by the layers of docs/architecture.md, and who may use which library.

A new dependency is a visible line here. Imports inside functions and below TYPE_CHECKING count too.
"""

from __future__ import annotations

import ast
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import pytest

import weave_cli

_ROOT = Path(weave_cli.__file__).parent

#: Layer of each package; the longest matching name counts. Modules import from their own or a lower layer.
LAYERS: Mapping[str, int] = {
    # values
    "weave_cli": 0,
    # protocol cores and other code without I/O
    "weave_cli.containers.specs": 10,
    "weave_cli.containers.facts": 10,
    "weave_cli.containers.helper_request": 10,
    "weave_cli.containers.managed_spec": 10,
    "weave_cli.containers.extra_options": 10,
    "weave_cli.api.answers": 10,
    "weave_cli.api.endpoints": 10,
    "weave_cli.router.wire": 10,
    "weave_cli.router.mesh": 11,
    "weave_cli.router.ipam": 12,
    "weave_cli.router.nameserver": 12,
    "weave_cli.router.overlay": 12,
    "weave_cli.router.inquiry": 13,
    "weave_cli.router.networks": 12,
    "weave_cli.router.options": 13,
    # adapters
    "weave_cli.host": 20,
    "weave_cli.containers": 20,
    "weave_cli.images": 20,
    "weave_cli.api": 20,
    # what commands do, and what several daemons do
    "weave_cli.operations": 30,
    "weave_cli.registration": 30,
    # checks: pure functions over facts, which use all adapters
    "weave_cli.doctor.findings": 10,
    "weave_cli.doctor": 32,
    # tests with containers of our own
    "weave_cli.connectivity.hosts": 10,
    "weave_cli.connectivity.results": 10,
    "weave_cli.connectivity": 31,
    # programs
    "weave_cli.output": 40,
    "weave_cli.commands": 41,
    "weave_cli.__main__": 42,
    "weave_cli.plugin": 40,
    "weave_cli.proxy.exchange": 10,
    "weave_cli.proxy.options": 10,
    "weave_cli.proxy": 40,
    "weave_cli.router": 42,
    "weave_cli.router.http": 40,
    "weave_cli.router.tasks": 10,
    "weave_cli.router.rate_limited_log": 10,
    "weave_cli.router.controlplane": 40,
    "weave_cli.router.dataplane": 40,
    "weave_cli.router.dns": 40,
    "weave_cli.router.sleeve": 40,
    "weave_cli.router.sleeve.messages": 12,
    "weave_cli.router.sleeve.message_codec": 12,
}

_COMMAND_LINE = ("weave_cli.commands", "weave_cli.output", "weave_cli.operations")
_ROUTER = ("weave_cli.router",)
_ROUTER_IO = ("weave_cli.router.controlplane", "weave_cli.router.dataplane", "weave_cli.router.dns")
_PLUGIN = ("weave_cli.plugin",)
_PROXY = ("weave_cli.proxy",)

#: Importer, imported, why not. On top of the layers.
BANS: tuple[tuple[str, tuple[str, ...], str], ...] = (
    (
        "weave_cli.router",
        (*_COMMAND_LINE, *_PLUGIN, *_PROXY),
        "programs meet in Docker and in the HTTP API only",
    ),
    (
        "weave_cli.plugin",
        (*_COMMAND_LINE, *_ROUTER, *_PROXY),
        "programs meet in Docker and in the HTTP API only",
    ),
    ("weave_cli.commands", (*_ROUTER, *_PLUGIN, *_PROXY), "programs meet in Docker and in the HTTP API only"),
    (
        "weave_cli.proxy",
        ("weave_cli.commands", "weave_cli.output", *_ROUTER, *_PLUGIN),
        "programs meet in Docker and in the HTTP API only",
    ),
    ("weave_cli.router", ("weave_cli.containers", "weave_cli.images"), "the router does not use Docker"),
    (
        "weave_cli.host",
        ("weave_cli.containers", "weave_cli.images", "weave_cli.api"),
        "adapters do not use each other",
    ),
    (
        "weave_cli.containers",
        ("weave_cli.host", "weave_cli.images", "weave_cli.api"),
        "adapters do not use each other",
    ),
    (
        "weave_cli.api",
        ("weave_cli.host", "weave_cli.containers", "weave_cli.images"),
        "adapters do not use each other",
    ),
    ("weave_cli.images", ("weave_cli.host", "weave_cli.api"), "adapters do not use each other"),
    ("weave_cli.operations", ("weave_cli.output",), "operations never print"),
    ("weave_cli.connectivity", (*_ROUTER, *_PLUGIN), "programs meet in Docker and in the HTTP API only"),
    ("weave_cli.doctor", (*_ROUTER, *_PLUGIN), "programs meet in Docker and in the HTTP API only"),
    (
        "weave_cli.router.ipam",
        ("weave_cli.router.nameserver", "weave_cli.router.overlay"),
        "they ignore each other",
    ),
    (
        "weave_cli.router.nameserver",
        ("weave_cli.router.ipam", "weave_cli.router.overlay"),
        "they ignore each other",
    ),
    (
        "weave_cli.router.overlay",
        ("weave_cli.router.ipam", "weave_cli.router.nameserver"),
        "they ignore each other",
    ),
    *((package, ("weave_cli.router.http",), "the program puts them together") for package in _ROUTER_IO),
    (
        "weave_cli.router.sleeve",
        (
            *_ROUTER_IO,
            "weave_cli.router.http",
            "weave_cli.router.wire",
            "weave_cli.router.mesh",
        ),
        "a program of its own that starts fast; the data plane starts it",
    ),
)

#: Modules with values that anybody may use.
SHARED = ("weave_cli.containers.specs", "weave_cli.api.endpoints")

#: Library -> the only packages that may import it.
LIBRARIES: Mapping[str, tuple[str, ...]] = {
    "docker": ("weave_cli.containers", "weave_cli.images.builder"),
    "requests": ("weave_cli.containers.client", "weave_cli.containers.sdk", "weave_cli.images.builder"),
    "jeepney": ("weave_cli.host.system_bus",),
    "pyroute2": ("weave_cli.host",),
    "subprocess": (
        "weave_cli.host.binaries",
        "weave_cli.containers.docker_command",
        "weave_cli.containers.ssh_transport",
    ),
    "aiohttp": ("weave_cli.api.aio", "weave_cli.router.http", "weave_cli.plugin.server"),
    "dns": (),
    "prometheus_client": ("weave_cli.router.http.metrics",),
    "nacl": ("weave_cli.router.wire.session_keys", "weave_cli.router.overlay.sleeve_sealing"),
    "rich": ("weave_cli.output",),
    "click": ("weave_cli.commands",),
    "sqlite3": ("weave_cli.router.controlplane.store", "weave_cli.plugin", "weave_cli.daemons.sqlite_wal"),
}

#: Packages without I/O: time and randomness are arguments.
PURE = (
    "weave_cli.router.wire",
    "weave_cli.router.mesh",
    "weave_cli.router.ipam",
    "weave_cli.router.nameserver",
    "weave_cli.router.overlay",
    "weave_cli.router.sleeve.messages",
    "weave_cli.router.inquiry",
    "weave_cli.containers.specs",
    "weave_cli.containers.facts",
    "weave_cli.containers.helper_request",
    "weave_cli.containers.managed_spec",
    "weave_cli.containers.extra_options",
    "weave_cli.api.answers",
    "weave_cli.api.endpoints",
    "weave_cli.proxy.exchange",
    "weave_cli.proxy.options",
    "weave_cli.proxy.rewriting.creation",
    "weave_cli.proxy.rewriting.documents",
    "weave_cli.proxy.rewriting.hostname",
    "weave_cli.proxy.rewriting.entrypoint",
    "weave_cli.proxy.rewriting.proxied",
    "weave_cli.proxy.exchange",
    "weave_cli.doctor.findings",
    "weave_cli.connectivity.hosts",
    "weave_cli.connectivity.results",
    "weave_cli.addresses",
    "weave_cli.names",
    "weave_cli.contracts.reports",
    "weave_cli.contracts.leaks",
    "weave_cli.contracts.report_states",
    "weave_cli.contracts.proxy_listeners",
    "weave_cli.error_codes",
    "weave_cli.output.topology",
    "weave_cli.durations",
    "weave_cli.output.drawing",
    "weave_cli.output.topology_layout",
    "weave_cli.output.topology_text",
    "weave_cli.output.topology_picture",
)
_IMPURE = ("asyncio", "socket", "select", "selectors", "threading", "time", "os", "subprocess", "http", "ssl")


def test_imports_go_to_the_same_or_a_lower_layer() -> None:
    wrong = [
        f"{importer} (floor {_layer(importer)}) imports {imported} (floor {_layer(imported)})"
        for importer, imported in _imports()
        if imported.startswith("weave_cli") and _layer(imported) > _layer(importer)
    ]
    assert wrong == []


@pytest.mark.parametrize(("importer", "banned", "reason"), BANS, ids=lambda value: str(value)[:40])
def test_packages_do_not_import_banned_ones(importer: str, banned: tuple[str, ...], reason: str) -> None:
    wrong = [
        f"{module} imports {imported}: {reason}"
        for module, imported in _imports()
        if _is_in(module, importer)
        and any(_is_in(imported, package) for package in banned)
        and not _is_in(imported, importer)
        and imported not in SHARED
    ]
    assert wrong == []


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
    assert readers == {"weave_cli.settings"}


def test_no_package_is_a_catch_all() -> None:
    names = {module.rpartition(".")[2] for module, _ in _trees()}
    assert names & {"utils", "helpers", "common", "misc", "manager", "core"} == set()


def test_tables_name_packages_that_exist() -> None:
    modules = {module for module, _ in _trees()}
    packages = {*LAYERS, *PURE, *(package for _, banned, _ in BANS for package in banned)}
    assert {
        package for package in packages if not any(_is_in(module, package) for module in modules)
    } == set()


def _layer(module: str) -> int:
    return LAYERS[max((package for package in LAYERS if _is_in(module, package)), key=len)]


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
