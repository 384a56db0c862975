import pytest

from weave_cli.net.addresses import parse_any_cidr
from weave_cli.net.network_limit import NetworkLimit


@pytest.mark.parametrize(
    ("subnet", "is_usual"),
    [
        ("10.48.8.0/24", True),
        ("172.16.40.0/24", True),
        ("172.16.0.0/12", False),
        ("172.17.0.0/16", False),
        ("fd12::/64", True),
        ("10.0.0.0/7", False),
        ("192.168.0.0/16", False),
        ("198.51.100.0/24", False),
        ("2001:db8::/64", False),
    ],
)
def test_other_hosts_cannot_cut_a_limited_host_off_from_the_internet(subnet: str, is_usual: bool) -> None:
    assert NetworkLimit(["edge"]).may_block(parse_any_cidr(subnet)) == is_usual
    assert NetworkLimit().may_block(parse_any_cidr(subnet))
