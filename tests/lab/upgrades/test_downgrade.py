"""Going back to 0.4.0, as docs/guides/upgrades.md describes it."""

from __future__ import annotations

import pytest

from tests.lab.hosts import LabHost
from tests.lab.other_builds import OTHER, install_release


@pytest.mark.night
@pytest.mark.timeout(900)  # it builds images
def test_discovery_survives_a_downgrade_but_changes_made_there_do_not(host: LabHost) -> None:
    try:
        install_release(host, "ec73f0df")
        host.run("weave launch && weave network create shop && weave discovery enable shop", timeout=300)
        host.run(f"{OTHER} relaunch", timeout=300)
        assert "0.4.0" in host.run(f"{OTHER} status")
        assert "shop" in host.run(f"{OTHER} discovery ls")
        host.run(f"{OTHER} discovery disable shop")
        host.run("weave relaunch", timeout=300)
        assert "shop" in host.run("weave discovery ls")
    finally:
        host.replace()  # it has other images now
