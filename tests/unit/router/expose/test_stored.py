import pytest

from weave_cli.net.addresses import parse_any_cidr
from weave_cli.router.expose.stored import StoredExposure, decode_stored, encode_stored


def test_the_format_of_0_5_0_opens():
    text = (
        '{"shop": {"address": "10.48.8.2/24", "allowFrom": ["192.168.1.0/24", "fd00::/8"], "dns": true,'
        ' "hostnames": ["gate.weave.local."]}}'
    )
    exposure = StoredExposure(
        cidr=parse_any_cidr("10.48.8.2/24"),
        allow_from=(parse_any_cidr("192.168.1.0/24"), parse_any_cidr("fd00::/8")),
        wants_dns=True,
        hostnames=("gate.weave.local.",),
    )
    assert decode_stored(text) == {"shop": exposure}
    assert encode_stored({"shop": exposure}) == text


@pytest.mark.parametrize("text", ["{", "[]", '{"shop": 1}', '{"shop": {"address": 1}}', '{"a b": {}}'])
def test_damaged_data_exposes_nothing(text):
    assert decode_stored(text) == {}
