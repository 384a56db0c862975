"""After a stall, only a host's first container on the isolated network gets more time to be reached."""

import pytest

from tests.lab.addresses.probes import Interface, is_joined_across

DEFAULT, ISOLATED = "10.32.0.0/26", "10.32.3.0/24"
ONE, TWO, THREE = object(), object(), object()


def on(host, subnet):
    return Interface(host, "namespace", 1, subnet, "address", "mac")


@pytest.mark.parametrize(
    ("subnet", "stalled", "had", "expected"),
    [
        (ISOLATED, TWO, DEFAULT, True),
        (ISOLATED, ONE, DEFAULT, True),
        (ISOLATED, THREE, DEFAULT, False),
        (ISOLATED, TWO, ISOLATED, False),
        (DEFAULT, TWO, DEFAULT, False),
    ],
)
def test_a_target_on_host_two(subnet, stalled, had, expected):
    client = on(ONE, subnet)
    before = [client, on(TWO, had)]
    assert is_joined_across((client, on(TWO, subnet)), stalled, ISOLATED, before) is expected
