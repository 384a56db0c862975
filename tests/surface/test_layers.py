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

#: Folders below weave_cli, lowest layer first. Each imports from lower layers only, not from its neighbours.
LAYERS = (
    ("weave_cli",),  # with contracts
    ("daemons", "output"),
    ("host", "containers", "api"),
    ("images",),
    ("operations", "registration"),
    ("doctor", "connectivity"),
    ("commands", "router", "plugin", "proxy"),
    ("__main__",),
)
#: The same below weave_cli/router.
ROUTER_LAYERS = (
    ("wire",),
    ("mesh", "overlay", "options"),
    ("ipam", "nameserver", "networks", "inquiry"),
    ("store", "sleeve"),
    ("dataplane", "dns"),
    ("controlplane",),
    ("http",),
    ("weave_cli.router",),
)

#: Importers, what they must not import although it is in a lower layer, and why.
BANS = (
    ("router", "containers images operations registration", "the router does not use Docker"),
    ("plugin", "operations", "they are the commands' steps"),
    ("router plugin proxy", "doctor connectivity", "they are commands"),
    ("host containers api images operations registration router plugin proxy", "output", "commands print"),
    ("images", "host api", "adapters do not use each other"),
    ("router.sleeve", "router.wire router.mesh", "a program of its own that starts fast"),
    ("router.ipam router.nameserver", "router.overlay", "they know nothing of frames"),
)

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
    "sqlite3": ("weave_cli.router.store.database", "weave_cli.plugin", "weave_cli.daemons.sqlite_wal"),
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
    "weave_cli.contracts.launch_options",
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


@pytest.mark.parametrize(("top", "layers"), [("weave_cli", LAYERS), ("weave_cli.router", ROUTER_LAYERS)])
def test_imports_go_to_lower_layers(top: str, layers: tuple[tuple[str, ...], ...]) -> None:
    level = {name: number for number, names in enumerate(layers) for name in names}
    directory = _ROOT.parent.joinpath(*top.split("."))
    assert {path.parent.name for path in directory.glob("*/__init__.py")} - {"contracts"} <= set(level)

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
    assert readers == {"weave_cli.settings"}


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
