from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from weave_cli.base.secret_files import NETWORK_FILE, write_secret_file
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.router.peers.configured_peers import read_invited, save_invited
from weave_cli.router.peers.port_change import follow_port_change
from weave_cli.store.database import Store

_TARGETS = ["192.0.2.1:6783", "[2001:db8::1]:6783", "forwarded:2222", "plain"]
_MOVED = ["192.0.2.1:7000", "[2001:db8::1]:7000", "forwarded:2222", "plain"]


def start(directory: Path, port: int, *peers: str) -> list[str] | None:
    with closing(Store(directory / "weave.db")) as store:
        if store.targets() is None:
            store.save_targets(_TARGETS)
            store.commit()
        follow_port_change(
            store, RouterOptions(state_directory=str(directory), port=port, peers=peers, is_range_given=False)
        )
        store.commit()
        return store.targets()


def test_target_from_an_invitation_keeps_its_key(tmp_path: Path) -> None:
    write_secret_file(tmp_path / NETWORK_FILE, {"password": "00"})
    start(tmp_path, 6783)
    with closing(Store(tmp_path / "weave.db")) as store:
        save_invited(store, {_TARGETS[0]: "key"})
        store.commit()
    start(tmp_path, 7000)
    with closing(Store(tmp_path / "weave.db")) as store:
        assert read_invited(store) == {_MOVED[0]: "key"}


def test_targets_of_a_member_follow_its_port_and_a_rollback(tmp_path: Path) -> None:
    write_secret_file(tmp_path / NETWORK_FILE, {"password": "00"})
    assert [start(tmp_path, port) for port in (6783, 7000, 7000, 6783)] == [
        _TARGETS,
        _MOVED,
        _MOVED,
        _TARGETS,
    ]


def test_targets_of_other_hosts_stay(tmp_path: Path) -> None:
    assert [start(tmp_path, port) for port in (6783, 7000)] == [_TARGETS, _TARGETS]


@pytest.mark.parametrize("targets", [_TARGETS, _MOVED])
def test_peers_show_a_change_during_the_upgrade(tmp_path: Path, targets: list[str]) -> None:
    write_secret_file(tmp_path / NETWORK_FILE, {"password": "00"})
    assert start(tmp_path, 7000, targets[0]) == targets
