"""A host whose files are in a temporary directory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.documents import read_document
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli import root
from weave_cli.cli.dns_default import files
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.progress import Progress
from weave_cli.host.system.unix_sockets import Server


@dataclass
class DockerHost:
    """The files of a host, and its dockerd."""

    root: Path
    capsys: pytest.CaptureFixture[str]
    arguments: tuple[str, ...] | None = ()
    """Those of dockerd; None if it is not running."""
    program: str = "/usr/bin/dockerd"
    started_s: float = 0.0
    weave_dns: tuple[str, int] = ("172.17.0.1", 53)

    @property
    def config(self) -> Path:
        return self.root / "etc/docker/daemon.json"

    def write(self, path: str, text: str) -> Path:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def read_files(self) -> dict[Path, bytes]:
        return {file: file.read_bytes() for file in self.root.rglob("*") if file.is_file()}

    def restart_docker(self) -> None:
        self.started_s = files.read_uptime()

    def find_dockerd(self, _socket: str) -> Server | None:
        if self.arguments is None:
            return None
        arguments, age_s = (self.program, *self.arguments), files.read_uptime() - self.started_s
        return Server(pid=7, arguments=arguments, environment={}, directory="/", age_s=age_s)

    def run(self, *arguments: str) -> dict[str, Any]:
        """Run `weave dns-default`, and return its JSON document."""
        status = root.run(["--local", "-o", "json", "dns-default", *arguments])
        document = read_document(self.capsys.readouterr().out)
        assert status == (document["error"] is not None)
        return document


@pytest.fixture
def host(
    resolver_root: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> DockerHost:
    @contextmanager
    def session() -> Iterator[tuple[Settings, Progress]]:
        with Progress(get_output().notice) as progress:
            yield read_settings({}), progress

    host = DockerHost(resolver_root, capsys)
    host.write("/etc/resolv.conf", "nameserver 192.0.2.53\n")
    host.write("/proc/sys/kernel/random/boot_id", "first\n")
    host.config.parent.mkdir()
    boot_id = resolver_root / "proc/sys/kernel/random/boot_id"
    monkeypatch.setattr("weave_cli.host.system.identity._BOOT_ID", boot_id)
    monkeypatch.setattr("weave_cli.base.host_files.host_root", lambda: str(resolver_root))
    monkeypatch.setattr("weave_cli.cli.dns_default.actions.host_lock", nullcontext)
    monkeypatch.setattr("weave_cli.cli.dns_default.actions.root_session", session)
    monkeypatch.setattr("weave_cli.cli.dns_default.state.find_server", host.find_dockerd)
    monkeypatch.setattr("weave_cli.cli.dns_default.actions.find_domain", lambda _: "weave.local.")
    monkeypatch.setattr("weave_cli.cli.dns_default.actions.find_dns_server", lambda _: host.weave_dns)
    # These ask Docker, the router and name servers; tests/lab/dns/test_former_resolver.py covers them.
    monkeypatch.setattr("weave_cli.cli.dns_default.notices.report_cut_off", lambda *_: None)
    monkeypatch.setattr("weave_cli.cli.dns_default.notices.confirm_upstream", lambda *_: None)
    return host
