"""What the tests here share. None depends on which Docker the person who runs it has chosen."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.router_http import FakeRouterApi, serving
from weave_cli.base import interrupts


@pytest.fixture(autouse=True)
def no_docker_of_the_user(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CLIENT_ARGS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "no-docker"))


@pytest.fixture
def heard_signals(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Signals are heard as in a command, also where a shell has started the tests in the background."""
    before = {number: signal.signal(number, signal.SIG_DFL) for number in interrupts.SIGNALS}
    # `listen` makes a new one; what is left in that must not interrupt later tests.
    monkeypatch.setattr(interrupts, "_state", interrupts._state)
    interrupts.listen()
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.fixture(scope="session")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """ca.pem, cert.pem and key.pem: one certificate that is its own authority."""
    made = tmp_path_factory.mktemp("certificates")
    words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=lab"
    files = ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", str(made / "key.pem")]
    run = ["openssl", *words.split(), *files, "-out", str(made / "cert.pem")]
    subprocess.run(run, check=True, capture_output=True)
    (made / "ca.pem").write_bytes((made / "cert.pem").read_bytes())
    return made


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeRouterApi]:
    """A router that has nothing to tell, where commands look for one."""
    with serving({}) as served:
        monkeypatch.setenv("WEAVE_HTTP_ADDR", served.address)
        yield served
