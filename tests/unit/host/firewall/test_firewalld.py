"""The permanent zone files of firewalld. The lab tests cover firewalld's behaviour."""

from __future__ import annotations

import os
import shutil
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from weave_cli.base.errors import HostError
from weave_cli.base.settings import HOST_ROOT
from weave_cli.host.firewall import firewalld
from weave_cli.host.firewall.firewalld import read_zones

TRUSTED = """<?xml version="1.0" encoding="utf-8"?>
<zone target="ACCEPT">
  <short>Trusted</short>
  <forward/>
</zone>
"""
OURS = {"weave", "weavebr-+", "weave-wg"}


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The host's root directory, with firewalld installed but not running."""
    monkeypatch.setenv(HOST_ROOT, str(tmp_path))
    shipped = tmp_path / "usr/lib/firewalld/zones"
    shipped.mkdir(parents=True)
    (shipped / "trusted.xml").write_text(TRUSTED)
    (tmp_path / "etc/firewalld/zones").mkdir(parents=True)
    return tmp_path


def own(root: Path, zone: str) -> Path:
    return root / f"etc/firewalld/zones/{zone}.xml"


def test_bridges_are_in_the_trusted_zone_until_they_are_released(root: Path) -> None:
    firewalld.accept_bridges()
    assert read_zones(firewalld.INTERFACES) == dict.fromkeys(OURS, "trusted")
    written = own(root, "trusted").read_text()
    assert 'target="ACCEPT"' in written and "<forward" in written
    firewalld.accept_bridges()
    assert own(root, "trusted").read_text() == written
    firewalld.release_bridges()
    assert list((root / "etc/firewalld/zones").iterdir()) == []


def test_dockers_zone_is_preferred_and_keeps_its_other_interfaces(root: Path) -> None:
    before = TRUSTED.replace("</zone>", '  <interface name="docker0"/>\n</zone>')
    own(root, "docker").write_text(before)
    firewalld.accept_bridges()
    assert set(firewalld.list_bindings()) == {("docker", name) for name in OURS}
    firewalld.release_bridges()
    assert firewalld.list_bindings() == []
    assert '<interface name="docker0"' in own(root, "docker").read_text()


def test_a_zone_that_the_operator_has_chosen_stays(root: Path) -> None:
    chosen = TRUSTED.replace("ACCEPT", "DROP").replace("</zone>", '<interface name="weave"/></zone>')
    own(root, "containers").write_text(chosen)
    own(root, "broken").write_text("<zone>")
    firewalld.accept_bridges()
    others = dict.fromkeys(OURS - {"weave"}, "trusted")
    assert read_zones(firewalld.INTERFACES) == {"weave": "containers", **others}
    firewalld.release_bridges()
    assert read_zones(firewalld.INTERFACES) == {"weave": "containers"}
    assert own(root, "containers").read_text() == chosen


def test_unchangeable_zone_is_reported_with_a_hint(root: Path) -> None:
    own(root, "docker").write_text("<zone>")
    with pytest.raises(HostError, match="firewalld's zone docker") as caught:
        firewalld.accept_bridges()
    assert caught.value.hint is not None
    assert "firewall-cmd --permanent --zone=docker --add-interface=weave " in caught.value.hint


def test_hosts_without_firewalld_are_left_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(HOST_ROOT, str(tmp_path))
    firewalld.accept_bridges()
    firewalld.release_bridges()
    assert list(tmp_path.iterdir()) == []


def bind(*names: str) -> str:
    lines = "".join(f'  <interface name="{name}"/>\n' for name in names)
    return TRUSTED.replace("</zone>", f"{lines}</zone>")


@pytest.mark.parametrize("has_docker_zone", [False, True])
def test_the_operators_binding_survives_a_reset(root: Path, has_docker_zone: bool) -> None:
    own(root, "trusted").write_text(bind("weave"))
    if has_docker_zone:
        own(root, "docker").write_text(TRUSTED)
    firewalld.release_bridges()  # without a launch
    firewalld.accept_bridges()
    assert {name for _, name in firewalld.list_bindings()} == OURS - {"weave"}
    firewalld.release_bridges()
    firewalld.release_bridges()
    assert read_zones(firewalld.INTERFACES) == {"weave": "trusted"}
    assert own(root, "trusted").read_text() == bind("weave")
    assert [path.name for path in (root / "etc/firewalld").iterdir()] == ["zones"]


@pytest.mark.parametrize("bound", [firewalld.INTERFACES, firewalld.INTERFACES[:2]])
def test_bindings_of_earlier_releases_are_removed(root: Path, bound: tuple[str, ...]) -> None:
    own(root, "trusted").write_text(bind(*bound).replace('"/>', '" />').replace('"1.0"', "'1.0'"))
    firewalld.accept_bridges()
    firewalld.release_bridges()
    assert not own(root, "trusted").exists()


@pytest.mark.parametrize("is_link", [False, True])
def test_the_zone_file_keeps_its_comments_layout_and_mode(root: Path, is_link: bool) -> None:
    comment = '\t<!-- für später:\n  <interface name="weave"/>\n</zone> -->\n'
    before = (TRUSTED.replace("</zone>", f"{comment}</zone>") + "<!-- </zone> -->").encode("utf-8-sig")
    file = root / "trusted.xml" if is_link else own(root, "trusted")
    file.write_bytes(before)
    file.chmod(0o640)
    if is_link:
        own(root, "trusted").symlink_to("../../../trusted.xml")
    firewalld.accept_bridges()
    assert read_zones(firewalld.INTERFACES) == dict.fromkeys(OURS, "trusted")
    firewalld.release_bridges()
    assert (file.read_bytes(), file.stat().st_mode & 0o777) == (before, 0o640)
    assert own(root, "trusted").is_symlink() == is_link


def test_the_zone_is_edited_even_if_its_owner_cannot_be_kept(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: int) -> None:
        raise PermissionError

    file = own(root, "trusted")
    file.write_text(TRUSTED)
    file.chmod(0o640)
    monkeypatch.setattr(os, "fstat", lambda _: os.stat_result((0, 0, 0, 0, 4711, 4711, 0, 0, 0, 0)))
    monkeypatch.setattr(os, "fchown", refuse)
    firewalld.accept_bridges()
    monkeypatch.undo()
    assert (file.read_text(), file.stat().st_mode & 0o777) == (bind(*firewalld.INTERFACES), 0o640)


def test_files_of_a_removed_package_are_left_alone(root: Path) -> None:
    shutil.rmtree(root / "usr")
    firewalld.accept_bridges()
    assert list((root / "etc/firewalld").rglob("*")) == [root / "etc/firewalld/zones"]


def test_a_running_firewalld_may_have_its_files_elsewhere(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.rmtree(root / "usr")
    own(root, "docker").write_text(TRUSTED)
    service = SimpleNamespace(call=lambda _, method, *__: "public" if method == "getDefaultZone" else "")
    monkeypatch.setattr(firewalld, "open_object", lambda *_: nullcontext(service))
    firewalld.accept_bridges()
    assert read_zones(firewalld.INTERFACES) == dict.fromkeys(OURS, "docker")


def test_reset_removes_our_bindings_after_the_package_was_removed(root: Path) -> None:
    firewalld.accept_bridges()
    shutil.rmtree(root / "usr")
    firewalld.release_bridges()
    assert read_zones(firewalld.INTERFACES) == {}
