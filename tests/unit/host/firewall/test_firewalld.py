"""The permanent zone files of firewalld. The lab tests cover firewalld's behaviour."""

from __future__ import annotations

from pathlib import Path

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
