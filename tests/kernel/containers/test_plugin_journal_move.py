"""The journal of 0.2.0 and earlier moves into plugin/ without loss, even if the disk is full."""

from __future__ import annotations

import errno
import itertools
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from weave_cli.addresses.states import State
from weave_cli.base.errors import StoreError
from weave_cli.net.addresses import Cidr
from weave_cli.plugin.journal import Journal

_ADDRESSES = list(range(1, 50))


@pytest.fixture(params=["nr_inodes=1000", "nr_inodes=8"], ids=["no-blocks", "no-inodes"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "volume"
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size=4m,{request.param}", "none", path], check=True)
    yield path
    subprocess.run(["umount", "--lazy", path], check=True)


def _fill(disk: Path) -> None:
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        for number in itertools.count():
            (disk / f"filler{number}").write_bytes(bytes(1 << 16))


def _read(path: Path) -> list[int]:
    with closing(Journal(str(path))) as journal:
        return [cidr.address for cidr, _ in journal.list_addresses()]


@pytest.mark.parametrize("has_directory", [False, True])
@pytest.mark.parametrize("was_killed", [False, True])
def test_move_on_a_full_disk(disk: Path, tmp_path: Path, was_killed: bool, has_directory: bool) -> None:
    with closing(Journal(str((tmp_path if was_killed else disk) / "plugin.db"))) as earlier:
        for address in _ADDRESSES:
            earlier.save_address(Cidr(address, 12), State.GRANTED)
        for file in tmp_path.glob("plugin.db*"):  # of a killed plugin: the records are only in the log
            shutil.copy(file, disk)
    moved = disk / "plugin/plugin.db"
    if has_directory:
        moved.parent.mkdir()
    _fill(disk)
    for _ in range(2):  # Docker starts the plugin again
        with suppress(StoreError):  # it may refuse to start, but must not lose records
            assert _read(moved) == _ADDRESSES
    for filler in disk.glob("filler*"):
        filler.unlink()
    assert _read(moved) == _ADDRESSES
    assert [path for path in disk.rglob("*") if path.is_file()] == [moved]
