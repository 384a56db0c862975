"""A copy of the stored configuration restores its host, at whichever moment it was taken."""

from __future__ import annotations

import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.kernel.addresses.test_lost_state import allocate, attach
from tests.kernel.harness import members
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import PASSWORD, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.lifecycle.membership.join_client import JoinClient

#: So small that the hosts keep granting addresses to each other.
_RANGE = "--ipalloc-range=10.32.0.0/25"
_COPIES = 6
_WITH_BACKUP = """
import sys
from weave_cli.host.system import discovery_directory
from weave_cli.router.program import main
discovery_directory.SETTINGS_MOUNT = sys.argv.pop(1)
sys.exit(main())
"""


class RouterWithBackup(Router):
    """Has the directory that a launch mounts into the router's container."""

    @property
    def backup(self) -> Path:
        return self.state.with_suffix(".backup")

    def run(self, command: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        self.backup.mkdir(exist_ok=True)
        super().run([sys.executable, "-c", _WITH_BACKUP, str(self.backup), *command[3:]], environment)


class Copy(NamedTuple):
    directory: Path
    #: The hosts that had been revoked when the copying began.
    revoked: frozenset[str]


class Changes:
    """Starts and removes containers on two hosts, and admits and revokes further hosts."""

    def __init__(self, one: Router, two: Router, rng: random.Random) -> None:
        self._one, self._two, self._rng = one, two, rng
        self.in_use: dict[str, str] = {}
        self.revoked: frozenset[str] = frozenset()
        for number in range(2 * _COPIES + 1):
            self._admit(f"guest{number}")

    def _admit(self, nickname: str) -> None:
        client = JoinClient(members.invite(self._one), nickname, None)
        call_in(self._two.host.namespace, client.redeem)
        client.finish()

    def run(self, number: int) -> None:
        one, two = self._one, self._two
        self.in_use[f"c{number}"] = attach(one, f"c{number}")
        if self._rng.random() < 0.3:
            name = self._rng.choice([name for name in self.in_use if name.startswith("c")])
            one.host.run(f"ip link del vethwl{name}")
            assert one.ask("DELETE", f"/ip/{name}")[0] == 204
            del self.in_use[name]
        for name in (f"remote{number}-{count}" for count in range(self._rng.randint(4, 6))):
            self.in_use[name] = allocate(two, name)
        self._admit(f"member{number}")
        assert members.post(one, "/revoke", host=f"guest{number}")["isDone"]
        self.revoked |= {f"guest{number}"}


def copy_with_tar(source: Path, target: Path, _: random.Random) -> None:
    archive = subprocess.run(["tar", "-c", "-C", source, "."], capture_output=True, check=False)
    assert archive.returncode in (0, 1), archive.stderr  # 1: a file was replaced meanwhile
    subprocess.run(["tar", "-x", "-C", target], input=archive.stdout, check=True)


def copy_slowly(source: Path, target: Path, rng: random.Random) -> None:
    """Read the files in any order, so that each is from another moment."""
    paths = sorted(source.glob("[!.]*"))
    for path in rng.sample(paths, len(paths)):
        (target / path.name).write_bytes(path.read_bytes())
        time.sleep(rng.uniform(0, 0.2))


def take_copy(source: Path, target: Path, changes: Changes, rng: random.Random) -> Copy:
    time.sleep(rng.uniform(0, 0.2))
    copy = Copy(target, changes.revoked)
    target.mkdir()
    rng.choice([copy_with_tar, copy_slowly])(source, target, rng)
    return copy


def launch(router: Router, *arguments: str) -> None:
    router.start(password_option(router, PASSWORD), _RANGE, *arguments)


def read_key(router: Router) -> str:
    return members.invite(router).inviter


def test_copies_from_random_moments_keep_revocations_and_double_no_address(
    router: Callable[[], Router], tmp_path: Path, pytestconfig: pytest.Config, request: pytest.FixtureRequest
) -> None:
    seed = pytestconfig.getoption("--seed")
    plain, two = router(), router()
    one = RouterWithBackup(plain.host, plain.state)
    request.addfinalizer(one.kill)
    launch(one)
    allocate(one, "first")
    launch(two, one.host.address)
    members.wait_for_mesh(one, two)
    key = read_key(one)
    changes = Changes(one, two, random.Random(seed))
    changes.run(0)
    copies = []
    with ThreadPoolExecutor(1) as copier:
        for number in range(1, 2 * _COPIES, 2):
            rng = random.Random(f"{seed} {number}")
            copying = copier.submit(take_copy, one.backup, tmp_path / f"copy{number}", changes, rng)
            changes.run(number)
            changes.run(number + 1)
            copies.append(copying.result())
    assert (copies[0].directory / "share.json").read_text() != (one.state / "share.json").read_text()

    for copy in copies:
        two.kill()
        one.kill()
        for directory in (one.state, one.backup):
            shutil.rmtree(directory)
        one.state.mkdir()
        shutil.copytree(copy.directory, one.backup)
        launch(one)

        # No other host runs, so all of this is from the copy.
        assert read_key(one) == key
        listed = members.list_inviters(one)
        assert "member0" in listed and copy.revoked.isdisjoint(listed), (seed, copy)
        assert members.report(one)["IPAM"]["Pause"] == "incomplete-records"

        with ThreadPoolExecutor(1) as client:
            early = client.submit(one.ask, "POST", "/ip/early", 60)
            eventually(lambda: members.report(one)["IPAM"]["PendingAllocates"], one.log)
            launch(two, one.host.address)
            status, address = early.result()
        assert status == 200, one.log()
        addresses = [
            address,
            *(allocate(one, f"new{count}") for count in range(20)),
            *changes.in_use.values(),
        ]
        assert len(set(addresses)) == len(addresses), (seed, copy)
