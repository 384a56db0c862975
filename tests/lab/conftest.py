"""Fixtures of the lab tier: hosts that are used again and again, and are clean at the start of each test.

`--engine` selects the engine. A test that depends on the version uses `@on_engines` from harness/matrix.py.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Generator, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest

from tests.lab.harness import engines, fork_server
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.mesh import Mesh, MeshKind

#: The fixtures on which weave keeps running.
_MESHES: Final = {
    "joined_trio": MeshKind(3, is_encrypted=True),
    "joined_pair": MeshKind(2, is_encrypted=True),
    "launched_pair": MeshKind(2),
    "launched_host": MeshKind(1),
}
#: Fixtures that take long to set up, and that consecutive tests share.
_SHARED: Final = (*_MESHES, "cluster")
_HAS_FAILED: Final = pytest.StashKey[bool]()


class Labs:
    """This process's only lab, since idle engines take CPU time, and the mesh that runs in it."""

    def __init__(self, image_cache: Path, variables: dict[str, str]) -> None:
        self._variables = variables
        self._image_cache = image_cache
        self._lab: Lab | None = None
        self._mesh: Mesh | None = None

    def prepare(self, version: str, kind: MeshKind | None, *, is_used: bool) -> Lab:
        """Return a lab with this engine, in which weave runs only on the hosts of that kind of mesh."""
        engine = engines.prepare(version)
        if self._lab is None or self._lab.engine != engine:
            self.close()
            self._lab = Lab(engine, image_cache=self._image_cache)
            self._lab.variables = self._variables
        self._lab.begin_test(is_used=is_used)
        if self._mesh is None or self._mesh.kind != kind:
            self.clean()
            self._mesh = Mesh(self._lab, kind) if kind else None
        return self._lab

    def clean(self, *, may_keep_mesh: bool = False) -> None:
        """Undo what a test has done, and remove weave unless the mesh can be used again."""
        assert self._lab is not None
        mesh, self._mesh = self._mesh, None
        errors = []
        if may_keep_mesh and mesh is not None and all(host.is_on for host in mesh.hosts):
            errors += self._lab.clean(keep=mesh.hosts)
            self._mesh = mesh if mesh.restore() else None
        if self._mesh is None:
            errors += self._lab.clean()
        for error in errors:
            warnings.warn(f"a host could not be cleaned and was replaced: {error}", stacklevel=1)

    def close(self) -> None:
        """Stop all hosts."""
        lab, self._lab, self._mesh = self._lab, None, None
        if lab is not None:
            lab.close()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Sort the tests by engine and shared fixture. `--dist loadgroup` gives each fixture to one worker."""
    groups = {item: _find_group(item) for item in items}
    for item, (engine, shared) in groups.items():
        if shared:
            item.add_marker(pytest.mark.xdist_group(shared + engine))
    items.sort(key=groups.__getitem__, reverse=True)


def _find_group(item: pytest.Item) -> tuple[str, str]:
    """The test's engine unless it is the default, and its shared fixture."""
    if not isinstance(item, pytest.Function) or not item.path.is_relative_to(Path(__file__).parent):
        return "", ""
    engine = str(item.callspec.params.get("engine", "")) if hasattr(item, "callspec") else ""
    shared = next((name for name in _SHARED if name in item.fixturenames), "")
    selected = item.config.getoption("--engine")
    return "" if engines.choose(engine, selected) == selected else engine, shared


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add diagnostics from the hosts to a failure report, before the hosts are cleaned."""
    report = yield
    item.stash[_HAS_FAILED] = report.failed
    lab = (getattr(item, "funcargs", None) or {}).get("lab")
    if call.when == "call" and report.failed and isinstance(lab, Lab):
        for name, diagnostics in lab.describe().items():
            report.sections.append((f"{name} when the test failed", diagnostics))
    return report


@pytest.fixture(scope="session")
def image_cache(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Path:
    """The directory in which all labs of this run share their images. Hosts can see it."""
    base = tmp_path_factory.getbasetemp()
    directory = (base if worker_id == "master" else base.parent) / "images"
    directory.mkdir(exist_ok=True)
    return directory


@pytest.fixture(scope="session")
def labs(pytestconfig: pytest.Config, image_cache: Path, cleanup_on_sigterm: None) -> Iterator[Labs]:
    """The labs of this process. They are closed at exit, even on SIGTERM."""
    with fork_server.serving(image_cache / f"{os.getpid()}.sock") as variables:
        with closing(Labs(image_cache, {} if pytestconfig.getoption("--no-fork") else variables)) as opened:
            yield opened


@pytest.fixture
def engine(request: pytest.FixtureRequest) -> str:
    """The version of Docker that this test runs on: its parameter, or that of `--engine`."""
    return getattr(request, "param", "") or request.config.getoption("--engine")


@pytest.fixture
def lab(request: pytest.FixtureRequest, engine: str, labs: Labs) -> Iterator[Lab]:
    """The switch and its hosts, which start on first use and are cleaned after the test."""
    kind = next((kind for name, kind in _MESHES.items() if name in request.fixturenames), None)
    version = engines.choose(engine, request.config.getoption("--engine"))
    prepared = labs.prepare(version, kind, is_used=not request.node.get_closest_marker("plain_hosts"))
    yield prepared
    labs.clean(may_keep_mesh=not request.node.stash.get(_HAS_FAILED, True))
    failed_joins = prepared.take_failed_joins()
    prepared.check_operators_things()
    if not request.node.get_closest_marker("breaks_join"):
        assert failed_joins == [], "Docker 29 would have deleted the network from these containers"


@pytest.fixture
def host(lab: Lab) -> LabHost:
    """One Docker host."""
    return lab.host(1)


@pytest.fixture
def two_hosts(lab: Lab) -> tuple[LabHost, LabHost]:
    """Two Docker hosts that reach each other."""
    return lab.host(1), lab.host(2)


@pytest.fixture
def three_hosts(lab: Lab) -> tuple[LabHost, LabHost, LabHost]:
    """Three Docker hosts that reach each other."""
    return lab.host(1), lab.host(2), lab.host(3)


@pytest.fixture
def launched_host(host: LabHost) -> LabHost:
    """A host after `weave launch`. Earlier tests may have used its daemons; see mesh.py."""
    return host


@pytest.fixture
def launched_pair(two_hosts: tuple[LabHost, LabHost]) -> tuple[LabHost, LabHost]:
    """Connected hosts after `weave launch` and `weave launch $HOST1`. Earlier tests may have used them."""
    return two_hosts


@pytest.fixture
def joined_pair(two_hosts: tuple[LabHost, LabHost]) -> tuple[LabHost, LabHost]:
    """Hosts after `--encrypt`, `--join` and `weave network create shop`. Earlier tests may have used them."""
    return two_hosts


@pytest.fixture
def joined_trio(three_hosts: tuple[LabHost, LabHost, LabHost]) -> tuple[LabHost, LabHost, LabHost]:
    """Three hosts like those of `joined_pair`, all invited by the first."""
    return three_hosts


@pytest.fixture
def spare_host(host: LabHost) -> Iterator[LabHost]:
    """A host whose changes a test need not undo, because it is replaced afterwards."""
    yield host
    _check_and_replace(host)


@pytest.fixture
def spare_pair(spare_host: LabHost, lab: Lab) -> Iterator[tuple[LabHost, LabHost]]:
    """Two hosts that are replaced afterwards."""
    yield spare_host, lab.host(2)
    _check_and_replace(lab.host(2))


@pytest.fixture
def spare_trio(spare_pair: tuple[LabHost, LabHost], lab: Lab) -> Iterator[tuple[LabHost, LabHost, LabHost]]:
    """Three hosts that are replaced afterwards."""
    yield *spare_pair, lab.host(3)
    _check_and_replace(lab.host(3))


def _check_and_replace(host: LabHost) -> None:
    try:
        host.check_operators_things()
    finally:
        host.replace()
