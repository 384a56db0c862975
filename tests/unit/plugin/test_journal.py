"""The journal's records survive crashes and upgrades."""

from __future__ import annotations

import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.releases import RELEASES, read_git
from weave_cli.addresses.states import State
from weave_cli.addresses.table import AddressTable, ContainerAddress
from weave_cli.base.errors import StoreError
from weave_cli.net.addresses import Cidr, parse_address
from weave_cli.net.network_config import NetworkConfig
from weave_cli.plugin.journal import Endpoint, Journal
from weave_cli.plugin.multicast_routes import MulticastRoute

ADDRESS = parse_address("10.32.0.1")
CIDR = Cidr(ADDRESS, 12)
CONFIG = NetworkConfig(driver="weave", has_multicast=True, isolated_network="shop", mtu=1300)


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "state" / "plugin.db")


def test_records_survive_a_crash(path: str) -> None:
    journal = Journal(path)
    journal.save_network("n1", CONFIG)
    journal.save_endpoint("e1", "n1", "10.32.0.1/12", "eth0")
    journal.save_join("e1", "/var/run/docker/netns/s1", route=MulticastRoute.EXACT)
    journal.save_address(CIDR, State.GRANTED)
    journal.save_fact("engine shares networks", "no")

    again = Journal(path)  # the first one was never closed, as after SIGKILL
    assert again.find_network("n1") == CONFIG
    assert again.find_network("n2") is None
    assert again.list_endpoints(is_gone=False) == ["e1"]
    assert (again.read_endpoint("e1").interface, again.read_endpoint("e2").interface) == ("eth0", "")
    assert again.has_route("/var/run/docker/netns/s1", MulticastRoute.EXACT, excluding="e2")
    assert again.list_addresses() == [(CIDR, State.GRANTED)]
    assert again.find_fact("engine shares networks") == "no"
    again.close()
    journal.close()


def test_has_route_considers_other_live_endpoints_of_the_sandbox(path: str) -> None:
    journal = Journal(path)
    journal.save_endpoint("e1", "n1", "")
    journal.save_join("e1", "s1", route=MulticastRoute.EXACT)
    assert not journal.has_route("s1", MulticastRoute.EXACT, excluding="e1")
    assert not journal.has_route("s2", MulticastRoute.EXACT, excluding="e2")
    assert not journal.has_route("", MulticastRoute.EXACT, excluding="e2")
    journal.mark_endpoint_gone("e1")
    assert not journal.has_route("s1", MulticastRoute.EXACT, excluding="e2")
    journal.close()


def test_unknown_endpoints_can_be_marked_gone(path: str) -> None:
    journal = Journal(path)
    journal.mark_endpoint_gone("e9")
    assert journal.list_endpoints(is_gone=True) == ["e9"]
    journal.remove_endpoint("e9")
    journal.remove_endpoint("e9")
    assert journal.list_endpoints(is_gone=True) == []
    journal.close()


def test_addresses_are_listed_in_the_order_of_their_last_change(path: str) -> None:
    other = Cidr(ADDRESS + 1, 12)
    with closing(Journal(path)) as journal:
        journal.save_address(CIDR, State.RELEASING)
        journal.save_address(other, State.KEPT)
        assert journal.list_addresses() == [(CIDR, State.RELEASING), (other, State.KEPT)]
        journal.save_address(CIDR, State.IN_USE)
        assert journal.list_addresses() == [(other, State.KEPT), (CIDR, State.GRANTED)]


def test_corrupt_file_is_renamed(path: str) -> None:
    Path(path).parent.mkdir()
    Path(path).write_bytes(b"this is no database at all " * 100)
    journal = Journal(path)
    assert journal.list_addresses() == []
    assert Path(f"{path}.broken").read_bytes().startswith(b"this is no database")
    journal.close()


def test_unwritable_directory_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(StoreError, match="cannot open"):
        Journal(str(tmp_path / "file" / "plugin.db"))


def test_networks_of_earlier_versions_are_not_isolated(path: str) -> None:
    Path(path).parent.mkdir()
    with sqlite3.connect(path) as old:
        old.execute(
            "CREATE TABLE networks (id TEXT PRIMARY KEY, driver TEXT NOT NULL, multicast INTEGER NOT NULL)"
        )
        old.execute("INSERT INTO networks VALUES ('n1', 'weave', 1)")
    old.close()
    for _ in range(2):
        journal = Journal(path)
        assert journal.find_network("n1") == NetworkConfig(driver="weave", has_multicast=True)
        journal.close()


def test_addresses_of_earlier_versions_are_held(path: str) -> None:
    Path(path).parent.mkdir()
    with sqlite3.connect(path) as old:
        old.execute(
            "CREATE TABLE addresses (serial INTEGER PRIMARY KEY AUTOINCREMENT,"
            " address INTEGER NOT NULL UNIQUE, prefix_len INTEGER NOT NULL,"
            " is_releasing INTEGER NOT NULL DEFAULT 0)"
        )
        old.execute("INSERT INTO addresses (address, prefix_len) VALUES (?, 12)", (ADDRESS,))
    old.close()
    journal = Journal(path)
    assert journal.list_addresses() == [(CIDR, State.GRANTED)]
    journal.save_address(CIDR, State.KEPT)
    assert journal.list_addresses() == [(CIDR, State.KEPT)]
    journal.close()


def test_containers_of_earlier_versions_get_names(path: str) -> None:
    Path(path).parent.mkdir()
    entry = ContainerAddress("c1", "net", ADDRESS, 12, is_configured=False)
    with closing(sqlite3.connect(path)) as old, old:
        old.execute(
            "CREATE TABLE container_addresses (container TEXT NOT NULL, network TEXT NOT NULL,"
            " address INTEGER NOT NULL, prefix_len INTEGER NOT NULL, is_configured INTEGER NOT NULL,"
            " PRIMARY KEY (container, network)) WITHOUT ROWID"
        )
        old.execute("INSERT INTO container_addresses VALUES (?, ?, ?, ?, ?)", entry[:5])
    with closing(Journal(path)) as journal:
        assert (journal.list_container_addresses(), journal.read_container_ids()) == ([entry], {})
        journal.save_container("c1", [entry], "web")
        journal.save_container("c2", [entry._replace(container="c2")], "web")
        journal.save_container("c1", [entry], "old")
        assert journal.read_container_ids() == {"old": "c1", "web": "c2"}
        journal.save_container("c2", [])
        assert journal.read_container_ids() == {"old": "c1"}


def test_mac_addresses_are_stored_with_their_containers(path: str) -> None:
    entry = ContainerAddress("c1", "net", ADDRESS, 12, is_configured=False, mac="02:11:22:33:00:01")
    with closing(Journal(path)) as journal:
        journal.save_container("c1", [entry._replace(mac="02:44:55:66:00:01")])
        journal.save_container("c1", [entry])
    with closing(Journal(path)) as journal:
        assert journal.list_container_addresses() == [entry]


_WRITE_JOURNAL = f"""
import sys
sys.path.insert(0, sys.argv[1])
from weave_cli.plugin import journal
old = journal.Journal(sys.argv[2])
old.save_endpoint("e1", "n1", "10.32.0.1/12")
if hasattr(old, "mark_address_releasing"):
    old.save_address({ADDRESS}, 12)
    old.save_address({ADDRESS + 1}, 12)
    old.mark_address_releasing({ADDRESS + 1})
else:
    for offset, state in enumerate(["GRANTED", "RELEASING", "KEPT"]):
        old.save_address(journal.Cidr({ADDRESS} + offset, 12), journal.State[state])
if hasattr(old, "keep_address"):
    old.keep_address({ADDRESS + 2}, 12)
if hasattr(old, "save_container"):
    old.save_container("c1", [journal.ContainerAddress("c1", "net", {ADDRESS + 2}, 12, False)])
"""


@pytest.mark.parametrize("release", RELEASES)
def test_table_is_loaded_from_a_journal_that_a_release_wrote(tmp_path: Path, path: str, release: str) -> None:
    source = tmp_path / "release.zip"
    source.write_bytes(read_git("archive", "--format=zip", "-0", release, "weave_cli"))
    subprocess.run([sys.executable, "-c", _WRITE_JOURNAL, source, path], check=True)
    table = AddressTable()
    with closing(Journal(path)) as journal:
        table.load(journal)
        assert journal.read_endpoint("e1") == Endpoint("n1", "10.32.0.1/12", mac="")
    kept = [Cidr(ADDRESS + 2, 12)] if RELEASES.index(release) >= 2 else []
    assert [last.cidr for last in table.list_container_addresses()] == kept
    assert {entry.cidr: entry.state for entry in table} == {
        CIDR: State.GRANTED,
        Cidr(ADDRESS + 1, 12): State.RELEASING,
        **dict.fromkeys(kept, State.KEPT),
    }


def test_finds_the_network_of_an_endpoint(path: str) -> None:
    journal = Journal(path)
    journal.save_network("n1", CONFIG)
    journal.save_endpoint("e1", "n1", "10.32.0.1/12")
    journal.save_endpoint("e2", "n2", "10.32.0.2/12")
    assert journal.find_network(journal.read_endpoint("e1").network) == CONFIG
    assert journal.find_network(journal.read_endpoint("e2").network) is None
    assert journal.list_endpoints_on("n1") and journal.list_endpoints_on("n2")
    journal.mark_endpoint_gone("e1")
    assert not journal.list_endpoints_on("n1")
    assert journal.list_networks() == [("n1", CONFIG)]
    journal.close()


@pytest.mark.parametrize("log_directory", ["", "plugin"], ids=["killed", "move-interrupted"])
def test_database_of_an_earlier_release_moves_with_its_log(tmp_path: Path, log_directory: str) -> None:
    volume = tmp_path / "volume"
    (volume / "plugin").mkdir(parents=True)
    with closing(Journal(str(tmp_path / "plugin.db"))) as running:
        running.save_endpoint("e1", "n1", "10.32.0.1/12")
        shutil.copy(tmp_path / "plugin.db", volume)
        shutil.copy(tmp_path / "plugin.db-wal", volume / log_directory)
    for start in range(2):
        with closing(Journal(str(volume / "plugin/plugin.db"))) as moved:
            assert moved.read_endpoint("e1").network == "n1"
        (volume / "plugin.db").touch(exist_ok=start > 0)  # it was moved, and a new one is ignored
