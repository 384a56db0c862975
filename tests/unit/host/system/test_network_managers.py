"""The configuration files for systemd-networkd and NetworkManager. The lab tests cover their effect."""

from __future__ import annotations

import os
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base.errors import HostError
from weave_cli.base.settings import HOST_ROOT
from weave_cli.host.system import network_managers


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The host's root directory."""
    monkeypatch.setenv(HOST_ROOT, str(tmp_path))
    return tmp_path


def test_only_managers_on_the_host_are_configured(root: Path) -> None:
    network_managers.configure(FakeReporter())
    assert list(root.iterdir()) == []
    (root / "run/systemd/netif").mkdir(parents=True)
    network_managers.configure(FakeReporter())
    assert network_managers.list_files() == ["/etc/systemd/network/00-weave.network"]
    (root / "run/NetworkManager").mkdir()
    network_managers.configure(FakeReporter())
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
    network_managers.configure(FakeReporter())
    written = [(root / path.lstrip("/")).read_text() for path in network_managers.list_files()]
    assert "Name=weave?* vethw*" in written[0]
    assert "interface-name:weave?*;interface-name:vethw*" in written[1]


def test_existing_file_is_kept_until_reset(root: Path) -> None:
    (root / "run/systemd/netif").mkdir(parents=True)
    file = root / "etc/systemd/network/00-weave.network"
    file.parent.mkdir(parents=True)
    file.write_text(f"{network_managers.HEADER}[Match]\n")
    network_managers.configure(FakeReporter())
    assert file.read_text() == f"{network_managers.HEADER}[Match]\n"
    network_managers.remove_files()
    network_managers.remove_files()
    assert not file.exists()


def test_unwritable_file_is_reported_with_a_hint(root: Path) -> None:
    (root / "run/systemd/netif").mkdir(parents=True)
    (root / "etc").write_text("")
    with pytest.raises(HostError, match=r"cannot configure .* to ignore") as caught:
        network_managers.configure(FakeReporter())
    assert caught.value.hint is not None and "networkctl reload" in caught.value.hint


def test_the_users_file_is_never_changed(root: Path) -> None:
    (root / "run/NetworkManager").mkdir(parents=True)
    file = root / "etc/NetworkManager/conf.d/weave.conf"
    file.parent.mkdir(parents=True)
    file.write_bytes(b"# caf\xe9\n")
    file.chmod(0o600)
    network_managers.configure(FakeReporter())
    network_managers.remove_files()
    assert (file.read_bytes(), file.stat().st_mode & 0o777) == (b"# caf\xe9\n", 0o600)
    assert network_managers.list_files() == network_managers.list_missing_files() == []


def test_modes_ignore_the_umask_and_are_repaired(root: Path) -> None:
    (root / "run/systemd/netif").mkdir(parents=True)
    file = root / "etc/systemd/network/00-weave.network"

    def configure() -> list[int]:
        umask = os.umask(0o027)
        try:
            network_managers.configure(FakeReporter())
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


ALL = "[Match]\nName=*\n"
UNMANAGED = "[Link]\nUnmanaged=yes\n"


@pytest.fixture
def reloads(root: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The interfaces on which a method was called, on a host that runs networkd."""
    (root / "run/systemd/netif").mkdir(parents=True)
    calls: list[str] = []
    service = SimpleNamespace(call=lambda interface, *_: calls.append(interface))
    monkeypatch.setattr(network_managers, "open_object", lambda *_: nullcontext(service))
    return calls


def write_networkd_files(root: Path, files: dict[str, str]) -> None:
    """`etc/a.network` stands for /etc/systemd/network/a.network."""
    for short_path, text in files.items():
        prefix, _, name = short_path.partition("/")
        path = root / prefix.replace("usr", "usr/lib") / "systemd/network" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


@pytest.mark.parametrize(
    "files",
    [
        {},
        {"run/10-netplan-eth0.network": "[Match]\nPermanentMACAddress=52:54:00:00:00:01\nName=eth0\n"},
        {"run/10-netplan-all.network": "[Match]\nName=en* eth*\n"},
        {"etc/a.network": "[Match]\nMACAddress=52:54:00:00:00:01\n"},
        {"etc/a.network": "[Match]\nType=ether\nKind=!*\n"},
        {"etc/a.network": "[Match]\nDriver=ena\n"},
        {"etc/a.network": "[Match]\nName=!lo \\\n# ours\n weave* veth*\n"},
        {"etc/a.network": "[Match]\n#Name=*\n[Network]\nName=*\n"},
        {"etc/a.network": "[Match]\nName=weave\n"},  # our file leaves this bridge out
        {"etc/a.network": f"[Match]\nName=weave* veth*\n{UNMANAGED}", "etc/b.network": ALL},
        {"etc/00-all.network": ALL},  # it precedes our file
        {"etc/a.network": "", "usr/a.network": ALL},
        {"usr/a.network": ALL, "etc/a.network.d/b.conf": "[Match]\nName=\nName=eth0\n"},
        {"usr/a.network.example": ALL},
    ],
    ids=str,
)
def test_networkd_is_not_reloaded_in_vain(root: Path, reloads: list[str], files: dict[str, str]) -> None:
    write_networkd_files(root, files)
    reporter = FakeReporter()
    network_managers.configure(reporter)
    assert network_managers.list_files() == ["/etc/systemd/network/00-weave.network"]
    assert reloads == reporter.notices == []


@pytest.mark.parametrize(
    "files",
    [
        {"etc/z.network": ALL},
        {"usr/z.network": "[Match]\nType=ether\n"},
        {"run/z.network": "[Match]\nName=!eth0 lo\n"},
        {"etc/z.network": "[Match]\nName=eth0\nName = veth*\n"},
        {"etc/z.network": '[Match]\nKind="bridge"\n'},
        {"etc/z.network": "[Match]\nVirtualization=vm\n"},
        {"etc/z.network": "[Match]\nName=eth0\n", "run/z.network.d/a.conf": ALL},
        {"etc/a.network": f"[Match]\nDriver=veth\n{UNMANAGED}", "etc/z.network": ALL},
        {"etc/a.network": f"{ALL}Host=other\n{UNMANAGED}", "etc/z.network": ALL},
    ],
    ids=str,
)
def test_networkd_is_reloaded_once_if_it_would_take_our_devices(
    root: Path, reloads: list[str], files: dict[str, str]
) -> None:
    write_networkd_files(root, files)
    reporter = FakeReporter()
    network_managers.configure(reporter)
    network_managers.configure(reporter)
    network_managers.remove_files()
    assert reloads == ["org.freedesktop.network1.Manager"]
    (notice,) = reporter.notices
    assert "/systemd/network/z.network matches" in notice


@pytest.mark.parametrize(
    ("library", "match", "is_reloaded"),
    [
        ("lib/systemd/libsystemd-shared-249.so", "Type=ether\nKind=!*", True),
        ("usr/lib/systemd/libsystemd-shared-250.so", "Type=ether\nKind=!*", True),
        ("usr/lib/systemd/libsystemd-shared-251.4-1.so", "Type=ether\nKind=!*", False),
        ("lib/systemd/libsystemd-shared-249.so", "Name=en*\nKind=!*", False),
        ("lib/systemd/libsystemd-shared-249.so", "Kind=bridge", False),  # no condition is left
    ],
)
def test_systemd_before_251_ignores_the_kind(
    root: Path, reloads: list[str], library: str, match: str, is_reloaded: bool
) -> None:
    write_networkd_files(root, {"etc/z.network": f"[Match]\n{match}\n"})
    (root / library).parent.mkdir(parents=True)
    (root / library).touch()
    network_managers.configure(FakeReporter())
    assert bool(reloads) == is_reloaded


def test_absolute_links_are_followed_within_the_host(root: Path, reloads: list[str]) -> None:
    write_networkd_files(root, {"usr/all.example": ALL})
    (root / "usr/lib/systemd/network/all.network").symlink_to("/usr/lib/systemd/network/all.example")
    network_managers.configure(FakeReporter())
    assert len(reloads) == 1
