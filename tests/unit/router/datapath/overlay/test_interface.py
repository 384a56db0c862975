import pytest

from weave_cli.net.addresses import is_in_subnets, parse_trusted_subnets
from weave_cli.router.datapath.overlay.interface import choose_frame_key


@pytest.mark.parametrize("we_trust", [False, True])
@pytest.mark.parametrize("peer_trusts", [False, True])
def test_frames_are_unencrypted_only_if_both_hosts_trust_each_other(
    we_trust: bool, peer_trusts: bool
) -> None:
    key = choose_frame_key(b"key", we_trust=we_trust, peer_trusts=peer_trusts)
    assert (key is None) == (we_trust and peer_trusts)


def test_without_a_password_there_is_no_key() -> None:
    assert choose_frame_key(None, we_trust=False, peer_trusts=False) is None


def test_address_is_matched_against_every_subnet() -> None:
    subnets = parse_trusted_subnets("10.0.0.0/8,192.168.7.0/24")
    assert is_in_subnets("192.168.7.9", subnets)
    assert not is_in_subnets("192.168.8.9", subnets)
    assert not is_in_subnets("10.0.0.1", ())
