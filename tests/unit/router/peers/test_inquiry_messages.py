from __future__ import annotations

import pytest

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.peers.inquiry_messages import (
    InquiryRequest,
    InquiryResponse,
    decode_message,
    encode_message,
)


@pytest.mark.parametrize(
    "message",
    [
        InquiryRequest(number=7, want="facts"),
        InquiryRequest(number=0, want="a future topic"),
        InquiryResponse(
            number=(1 << 53) - 1, content={"time": 1.5, "routes": [{"route": "10.0.0.0/8"}], "name": "ü"}
        ),
    ],
)
def test_message_round_trip(message: InquiryRequest | InquiryResponse) -> None:
    assert decode_message(encode_message(message)) == message


def test_oversized_response_is_replaced_by_an_error() -> None:
    data = encode_message(InquiryResponse(number=7, content={"text": "x" * 40_000}))
    assert decode_message(data) == InquiryResponse(number=7, content={"problem": "the response is too large"})


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xff\xfe",
        b"[]",
        b"7",
        b'{"ask": 7}',
        b'{"ask": "7", "want": "facts"}',
        b'{"ask": -1, "want": "facts"}',
        b'{"ask": 9007199254740992, "want": "facts"}',
        b'{"answer": 7, "content": []}',
        b'{"answer": 7, "content": {"time": 1e999}}',
        b'{"answer": 7, "content": {"time": [-Infinity]}}',
        b'{"answer": 7, "content": {"time": NaN}}',
        b"[" * 20_000,
        b" " * 32_769,
    ],
)
def test_malformed_message_is_a_protocol_error(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError, match="inquiry"):
        decode_message(data)
