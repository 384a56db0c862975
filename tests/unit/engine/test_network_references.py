import pytest

from weave_cli.engine.network_references import find_network_id

_NAMES = {"db01": "app", "db02": "twin", "aa03": "twin", "bb04": "aa", "cc05": "db01"}


@pytest.mark.parametrize(
    ("reference", "network_id"),
    [
        ("db01", "db01"),
        ("app", "db01"),
        ("aa", "bb04"),
        ("aa0", "aa03"),
        ("twin", None),
        ("db", None),
        ("e", None),
    ],
)
def test_an_id_wins_over_a_name_and_a_name_over_a_prefix(reference, network_id):
    assert find_network_id(reference, _NAMES) == network_id
