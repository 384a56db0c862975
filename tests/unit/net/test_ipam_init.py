from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.ipam_init import IpamInit, choose_ipam_init, parse_ipam_init

ONE, TWO = PeerName(0x7A0000000001), PeerName(0x7A0000000002)


@pytest.mark.parametrize(
    ("text", "meaning", "canonical"),
    [
        ("consensus", IpamInit(), "consensus"),
        ("consensus=0", IpamInit(), "consensus"),
        ("consensus=3", IpamInit(peer_count=3), "consensus=3"),
        ("seed=", IpamInit(), "consensus"),
        ("seed=::1", IpamInit(seeds=(PeerName(1),)), "seed=00:00:00:00:00:01"),
        (
            "seed=7a::2,7a:00:00:00:00:01,7a:0:0:0:0:2",
            IpamInit(seeds=(ONE, TWO)),
            "seed=7a:00:00:00:00:01,7a:00:00:00:00:02",
        ),
        ("observer", IpamInit(is_observer=True), "observer"),
    ],
)
def test_values_are_parsed_like_go_routers_do(text: str, meaning: IpamInit, canonical: str) -> None:
    assert parse_ipam_init(text) == meaning
    assert str(meaning) == canonical
    assert parse_ipam_init(canonical) == meaning


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "unknown mode: "),
        ("Consensus", "unknown mode: Consensus"),
        ("consensus=", "bad consensus parameter: ''"),
        ("consensus=three", "bad consensus parameter: 'three'"),
        ("consensus=-1", "bad consensus parameter: '-1'"),
        ("consensus=\N{ARABIC-INDIC DIGIT THREE}", "bad consensus parameter"),
        ("seed", "seed mode requires peer name list"),
        ("seed=host1", "bad seed parameter: invalid peer name: 'host1'"),
        ("seed=7a::1,", "bad seed parameter: invalid peer name: ''"),
        ("seed=7a::1,00:00:00:00:00:00", "bad seed parameter: 00:00:00:00:00:00 is reserved"),
        ("observer=", "observer mode takes no parameter"),
    ],
)
def test_invalid_values_are_rejected_with_a_reason(text: str, reason: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_ipam_init(text)
    assert caught.value.message.startswith(f"Unable to parse --ipalloc-init: {reason}")
    assert caught.value.hint


def test_both_options_are_equivalent_and_mutually_exclusive() -> None:
    assert choose_ipam_init(None, None) == IpamInit()
    assert choose_ipam_init(None, 5) == choose_ipam_init("consensus=5", None) == IpamInit(peer_count=5)
    with pytest.raises(UsageError, match="are mutually exclusive"):
        choose_ipam_init("observer", 5)
