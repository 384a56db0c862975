"""The configuration files for systemd-networkd and NetworkManager. The lab tests cover their effect."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.base.settings import HOST_ROOT
from weave_cli.host.system import network_managers


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The host's root directory."""
    monkeypatch.setenv(HOST_ROOT, str(tmp_path))
    return tmp_path


def test_only_managers_on_the_host_are_configured(root: Path) -> None:
    network_managers.configure()
    assert list(root.iterdir()) == []
    (root / "run/systemd/netif").mkdir(parents=True)
    network_managers.configure()
    assert network_managers.list_files() == ["/etc/systemd/network/00-weave.network"]
    (root / "run/NetworkManager").mkdir()
    network_managers.configure()
    written = [(root / path.lstrip("/")).read_text() for path in network_managers.list_files()]
    assert "Name=weave* vethw*" in written[0]
    assert "interface-name:weave*;interface-name:vethw*" in written[1]


@pytest.mark.parametrize("name", ["weave", "weave*"])
def test_bridge_stays_managed_if_the_operator_configured_it(root: Path, name: str) -> None:
    """`dockerd --bridge=weave` needs the bridge's address at boot."""
    for directory in ("run/systemd/netif", "run/NetworkManager"):
        (root / directory).mkdir(parents=True)
    files = {
        "etc/systemd/network/10-weave.network": f"[Match]\nName={name}\n[Network]\nAddress=10.0.0.1/8\n",
        "etc/NetworkManager/system-connections/weave.nmconnection": "[connection]\ninterface-name=weave\n",
    }
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True)
        (root / path).write_text(text)
    network_managers.configure()
    written = [(root / path.lstrip("/")).read_text() for path in network_managers.list_files()]
    assert "Name=weave?* vethw*" in written[0]
    assert "interface-name:weave?*;interface-name:vethw*" in written[1]


def test_existing_file_is_kept_until_reset(root: Path) -> None:
    (root / "run/systemd/netif").mkdir(parents=True)
    file = root / "etc/systemd/network/00-weave.network"
    file.parent.mkdir(parents=True)
    file.write_text(f"{network_managers.HEADER}[Match]\n")
    network_managers.configure()
    assert file.read_text() == f"{network_managers.HEADER}[Match]\n"
    network_managers.remove_files()
    network_managers.remove_files()
    assert not file.exists()


def test_unwritable_file_is_reported_with_a_hint(root: Path) -> None:
    (root / "run/systemd/netif").mkdir(parents=True)
    (root / "etc").write_text("")
    with pytest.raises(HostError, match=r"cannot configure .* to ignore") as caught:
        network_managers.configure()
    assert caught.value.hint is not None and "networkctl reload" in caught.value.hint


def test_the_users_file_is_never_changed(root: Path) -> None:
    (root / "run/NetworkManager").mkdir(parents=True)
    file = root / "etc/NetworkManager/conf.d/weave.conf"
    file.parent.mkdir(parents=True)
    file.write_bytes(b"# caf\xe9\n")
    file.chmod(0o600)
    network_managers.configure()
    network_managers.remove_files()
    assert (file.read_bytes(), file.stat().st_mode & 0o777) == (b"# caf\xe9\n", 0o600)
    assert network_managers.list_files() == network_managers.list_missing_files() == []


def test_modes_ignore_the_umask_and_are_repaired(root: Path) -> None:
    (root / "run/systemd/netif").mkdir(parents=True)
    file = root / "etc/systemd/network/00-weave.network"

    def configure() -> list[int]:
        umask = os.umask(0o027)
        try:
            network_managers.configure()
        finally:
            os.umask(umask)
        return [path.stat().st_mode & 0o777 for path in (file, *file.parents[:2])]

    assert configure() == [0o644, 0o755, 0o755]
    file.chmod(0o640)
    file.parent.chmod(0o750)
    assert configure() == [0o644, 0o755, 0o755]
    file.with_name("private.netdev").touch()
    file.parent.chmod(0o750)
    assert configure() == [0o644, 0o750, 0o755], "the operator's directory was opened"
