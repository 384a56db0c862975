"""Detecting and reporting a full disk under the databases."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path

import pytest

from tests.fakes.until import until
from weave_cli.base.errors import StoreError
from weave_cli.cli.doctor.checks.daemons import check_storage
from weave_cli.cli.doctor.findings import Verdict
from weave_cli.router import pump
from weave_cli.router.pump import Pump
from weave_cli.router.store.disk import find_disk, find_storage_problem
from weave_cli.router_api.report.report_states import describe_storage
from weave_cli.router_api.report.reports import Storage

_MOUNTS = r"""
600 500 0:70 / / rw,relatime master:1 - overlay overlay rw,lowerdir=/l
610 600 254:1 /var/lib/docker/volumes/weavedb/_data /weavedb rw - ext4 /dev/vda1 rw
620 600 0:22 / /run/two\040words rw shared:7 - tmpfs run rw
630 600 0:23 / /tank rw shared:7 - zfs pool/data rw
"""

FULL: Storage = {"File": "/weavedb/weave.db", "Disk": "/dev/vda1", "FreeBytes": 4096, "Error": ""}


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
    assert find_storage_problem(tmp_path / "weave.db", "") is None
    storage = find_storage_problem(tmp_path / "weave.db", "cannot write it")
    assert storage is not None and storage["Error"] == "cannot write it" and storage["Disk"]


def test_doctor_names_disk_and_file() -> None:
    assert check_storage(None).verdict is Verdict.OK
    nearly_full = check_storage(FULL)
    assert nearly_full.verdict is Verdict.WARNING
    assert nearly_full.message == "disk /dev/vda1 is full, /weavedb/weave.db is on it"
    now = check_storage({**FULL, "FreeBytes": 3 << 20, "Error": "cannot write /weavedb/weave.db: it is full"})
    assert now.verdict is Verdict.FAILURE and "/dev/vda1" in now.fix
    assert now.message == "disk /dev/vda1 has 3 MB left: cannot write /weavedb/weave.db: it is full"
    assert describe_storage(FULL) == nearly_full.message


async def test_router_logs_a_write_failure_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(pump, "_RETRY_S", 0.001)
    caplog.set_level(logging.INFO)
    attempts = 0

    def settle() -> None:
        nonlocal attempts
        attempts += 1
        if attempts < 5:
            raise StoreError("cannot write weave.db: database or disk is full", hint="Free some space.")

    running = Pump([_Sleeper()], lambda: 0.0, settle)
    running.run()
    await until(lambda: attempts >= 5)
    await asyncio.sleep(0)
    running.stop()
    assert caplog.messages == [
        "cannot write weave.db: database or disk is full. Free some space. Trying again",
        "the database can be written again",
    ]


class _Sleeper:
    def next_wake(self) -> float | None:
        return 3600.0

    def on_wake(self, now: float) -> None: ...

    def set_back(self, by_s: float) -> None: ...
