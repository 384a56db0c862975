"""A sample token and its text."""

from __future__ import annotations

from weave_cli.net.join_token import Token, format_token

TOKEN = Token(
    inviter="ab" * 32,
    secret=bytes(range(16)),
    expires=1 << 31,
    addresses=("192.0.2.1:6783", "[2001:db8::1]:6783"),
)
TEXT = format_token(TOKEN)
