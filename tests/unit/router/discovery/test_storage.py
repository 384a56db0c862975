"""Discovery's settings move from the database of 0.4.0 to the host's stored configuration."""

from __future__ import annotations

from contextlib import closing

import pytest

from weave_cli.router.discovery.storage import Storage
from weave_cli.router_api.discovery_settings import NetworkSettings, keep_settings
from weave_cli.store.database import Store
from weave_cli.store.stopped_router import read_discovery_settings

SHOP = NetworkSettings("key:1", ("traefik.",))


@pytest.fixture
def database(tmp_path):
    """As 0.4.0 wrote it."""
    with closing(Store(tmp_path / "weave.db")) as store:
        store.save_text("discovery", '{"shop": {"id": "key:1", "prefixes": ["traefik."], "hosts": [7]}}')
        store.commit()
    return tmp_path / "weave.db"


def load(database):
    with closing(Store(database)) as store:
        return Storage(store, database.parent).load()


def test_router_migrates_the_settings(database, tmp_path):
    assert load(database) == {"shop": (SHOP, [7])}
    assert load(tmp_path / "new.db") == {"shop": (SHOP, ())}


def test_reset_migrates_the_settings(database, tmp_path):
    keep_settings(tmp_path, read_discovery_settings(database.parent))
    assert load(tmp_path / "new.db") == {"shop": (SHOP, ())}


def test_file_overrides_the_database(database, tmp_path):
    (tmp_path / "networks.json").write_text('\ufeff{"format": 1,\r\n"networks": {}}')
    keep_settings(tmp_path, read_discovery_settings(database.parent))
    assert load(database) == {}


@pytest.mark.parametrize(
    "text", ["{", '{"format": 2}', '{"format": 1, "networks": {"../x": {"id": "a", "prefixes": []}}}']
)
def test_damaged_file_is_reported_and_kept(database, tmp_path, caplog, text):
    (tmp_path / "networks.json").write_text(text)
    assert load(database) == {"shop": (SHOP, [7])}
    assert "networks.json" in caplog.text and (tmp_path / "networks.json").read_text() == text
