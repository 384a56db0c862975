"""Detecting a full disk under the database."""

from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.store.database import find_disk, find_storage_warning

_MOUNTS = r"""
600 500 0:70 / / rw,relatime master:1 - overlay overlay rw,lowerdir=/l
610 600 254:1 /var/lib/docker/volumes/weavedb/_data /weavedb rw - ext4 /dev/vda1 rw
620 600 0:22 / /run/two\040words rw shared:7 - tmpfs run rw
630 600 0:23 / /tank rw shared:7 - zfs pool/data rw
"""


@pytest.mark.parametrize(
    ("file", "disk"),
    [
        ("/weavedb/weave.db", "/dev/vda1"),
        ("/weavedb2/weave.db", "overlay"),
        ("/run/two words/x.db", "tmpfs"),
        ("/tank/x.db", "pool/data"),
    ],
)
def test_disk_is_named(file: str, disk: str, tmp_path: Path) -> None:
    mounts = tmp_path / "mountinfo"
    mounts.write_text(_MOUNTS.lstrip())
    assert find_disk(Path(file), mounts=mounts) == disk


def test_only_problems_are_reported(tmp_path: Path) -> None:
    assert find_storage_warning(tmp_path / "weave.db", "") is None
    storage = find_storage_warning(tmp_path / "weave.db", "cannot write it")
    assert storage is not None and storage["Error"] == "cannot write it" and storage["Disk"]
