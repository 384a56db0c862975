"""The shared prefixes survive the loss of either of their two copies."""

from contextlib import closing

import pytest

from weave_cli.router.discovery.consent import Consent
from weave_cli.router_api.discovery import DEFAULT_PREFIXES
from weave_cli.store.database import Store


def load(directory, replacement=None):
    with closing(Store(directory / "weave.db")) as store:
        consent = Consent(store, directory)
        consent.load(is_limited=True)
        if replacement is not None:
            consent.replace(replacement)
        assert not consent.is_adopting
        return consent.prefixes


def test_new_host_shares_the_default_prefixes(tmp_path):
    assert load(tmp_path) == load(tmp_path) == DEFAULT_PREFIXES


@pytest.mark.parametrize("lost", ["weave.db", "shared-prefixes.json"])
@pytest.mark.parametrize("prefixes", [(), ("homepage.",)])
def test_either_copy_is_enough(tmp_path, lost, prefixes):
    load(tmp_path, prefixes)
    (tmp_path / lost).unlink()
    assert load(tmp_path) == prefixes


@pytest.mark.parametrize("text", ["{", '{"format": 2, "prefixes": []}', '{"format": 1, "prefixes": [""]}'])
def test_damaged_file_is_reported_and_shares_no_more(tmp_path, caplog, text):
    load(tmp_path, ["traefik."])
    (tmp_path / "shared-prefixes.json").write_text(text)
    assert load(tmp_path) == ("traefik.",)
    assert "shared-prefixes.json" in caplog.text
