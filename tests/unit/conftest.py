"""Shared fixtures of the unit tests. No test depends on the user's Docker configuration."""

from __future__ import annotations

import itertools
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.docker_api import running_docker
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.ports import reserve_port
from tests.fakes.router_http import CannedRouterApi, serving
from tests.isolation import isolate_tier
from tests.prerequisites import require_program
from weave_cli.base import interrupts
from weave_cli.deploy.image import installation

_directory_numbers = itertools.count()


@pytest.fixture(autouse=True, scope="package")
def isolation_from_this_machine() -> Iterator[None]:
    with isolate_tier():
        yield


@pytest.fixture(autouse=True, scope="package")
def iptables_for_the_image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """The image's content ID covers iptables. On a machine without it, another program takes its place."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        if not shutil.which("iptables", path=installation.SYSTEM_PATH):
            directory = tmp_path_factory.mktemp("programs")
            shutil.copy(str(shutil.which("true")), directory / "iptables")
            monkeypatch.setattr(installation, "SYSTEM_PATH", str(directory))
        yield


@pytest.fixture
def tmp_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Like pytest's, which lists all earlier directories to number the next. Every test here needs one."""
    return tmp_path_factory.mktemp(f"test{next(_directory_numbers)}", numbered=False)


@pytest.fixture(autouse=True)
def no_docker_of_the_user(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CLIENT_ARGS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "no-docker"))


@pytest.fixture(autouse=True)
def resolver_root(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """The directory below which the host's name servers and search domains are read; initially missing."""
    root = tmp_path / "resolver-root"
    monkeypatch.setattr("weave_cli.host.system.host_resolver.host_root", lambda: str(root))
    return root


@pytest.fixture(autouse=True)
def discovery_directory(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    path = str(tmp_path / "weave-discovery")
    monkeypatch.setattr("weave_cli.host.system.discovery_directory.DISCOVERY_DIRECTORY", path)


@pytest.fixture(autouse=True)
def config_directory(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """The directory of the stored configuration; initially missing."""
    directory = tmp_path / "weave-config"
    monkeypatch.setattr("weave_cli.deploy.config.host_config.CONFIG_DIRECTORY", str(directory))
    return directory


@pytest.fixture(autouse=True)
def restored_signals(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Undo a command's `interrupts.listen`, which would keep Ctrl-C from ending the run."""
    before = {number: signal.getsignal(number) for number in interrupts.SIGNALS}
    monkeypatch.setattr(interrupts, "_state", interrupts._state)
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.fixture
def heard_signals() -> None:
    """Handle signals as a command does, even if a shell started the tests in the background."""
    for number in interrupts.SIGNALS:
        signal.signal(number, signal.SIG_DFL)
    interrupts.listen()


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with ca.pem, cert.pem and key.pem for one self-signed certificate."""
    require_program("openssl")
    directory = tmp_path_factory.mktemp("certificates")
    options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=lab"
    files = ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", str(directory / "key.pem")]
    run = ["openssl", *options.split(), *files, "-out", str(directory / "cert.pem")]
    subprocess.run(run, check=True, capture_output=True)
    (directory / "ca.pem").write_bytes((directory / "cert.pem").read_bytes())
    return directory


@pytest.fixture
def port() -> Iterator[int]:
    with reserve_port() as reservation:
        yield reservation.getsockname()[1]


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[CannedRouterApi]:
    """A fake router API without any routes, at the address that commands use."""
    with serving({}) as served:
        monkeypatch.setenv("WEAVE_HTTP_ADDR", served.address)
        yield served


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    """A fake Docker engine without a socket, which also takes the place of the SDK."""
    engine = FakeEngine()
    monkeypatch.setattr("weave_cli.engine.connection.client.get_sdk", lambda *_: engine.client)
    return engine


@pytest.fixture
def served_engine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[FakeEngine]:
    """A fake Docker engine, at the address that commands use."""
    with running_docker(tmp_path) as served:
        monkeypatch.setenv("DOCKER_HOST", f"unix://{served.path}")
        yield served.engine


@pytest.fixture
def quick_restarts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Restart failed background tasks within milliseconds."""
    monkeypatch.setattr("weave_cli.daemon.supervision._FIRST_DELAY_S", 0.001)
    monkeypatch.setattr("weave_cli.daemon.supervision._MAX_DELAY_S", 0.005)
