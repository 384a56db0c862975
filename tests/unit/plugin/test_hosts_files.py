"""The plugin corrects the IPv4-mapped address that Docker 28 writes to /etc/hosts."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from weave_cli.engine.connection.client import EngineFacts
from weave_cli.plugin.hosts_files import HostsFiles

_DEFAULTS = "127.0.0.1\tlocalhost\n::ffff:10.32.0.14\tadded\n"


def join(files: HostsFiles, directory: Path, name: str) -> Path:
    path = directory / name / "hosts"
    path.parent.mkdir()
    files.on_join(name)
    path.write_text(f"{_DEFAULTS}::ffff:10.32.0.1\t{name}\n")
    inode = path.stat().st_ino
    asyncio.run(files.correct(name, "10.32.0.1"))
    assert path.stat().st_ino == inode
    return path


@pytest.mark.parametrize("is_restarted", [False, True])
def test_only_the_endpoints_line_is_corrected_and_later_removed(tmp_path: Path, is_restarted: bool) -> None:
    (tmp_path / "never-started").mkdir()
    files = HostsFiles(str(tmp_path))
    path = join(files, tmp_path, "web")
    assert path.read_text().removeprefix(_DEFAULTS).split() == ["10.32.0.1", "web"]
    asyncio.run((HostsFiles(str(tmp_path)) if is_restarted else files).remove("web", "10.32.0.1"))
    assert path.read_text() == _DEFAULTS


@pytest.mark.refrains("correct `/etc/hosts`")
def test_a_container_with_the_same_address_on_another_network_keeps_its_line(tmp_path: Path) -> None:
    files = HostsFiles(str(tmp_path))
    first, second = join(files, tmp_path, "first"), join(files, tmp_path, "second")
    asyncio.run(HostsFiles(str(tmp_path)).remove("second", "10.32.0.1"))
    asyncio.run(files.remove("second", "10.32.0.1"))
    assert ("first" in first.read_text(), "second" in second.read_text()) == (True, False)


@pytest.mark.parametrize(
    ("version", "is_affected"),
    [("27.5.1", False), ("28.0.0", True), ("28.5.2+dfsg1", True), ("29.0.4", True), ("29.1.0", False)],
)
def test_only_some_engines_need_it(version: str, is_affected: bool) -> None:
    facts = EngineFacts(
        version=version, has_cluster_store=False, is_in_swarm=False, maps_user_ids=False, root_directory="/d"
    )
    assert facts.directory_to_correct == ("/d/containers" if is_affected else "")
