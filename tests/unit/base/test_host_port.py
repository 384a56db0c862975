"""Parsing and formatting of `host:port`."""

from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import host_of, join_host_port, parse_host_port, split_host_port


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("10.0.0.1:53", "10.0.0.1", "53"),
        ("host2", "host2", ""),
        ("host2:domain", "host2", "domain"),
        (":53", "", "53"),
        ("", "", ""),
        ("[2001:db8::1]:53", "2001:db8::1", "53"),
        ("[fe80::1%eth0]", "fe80::1%eth0", ""),
    ],
)
def test_split_and_join_are_inverses(text: str, host: str, port: str) -> None:
    assert split_host_port(text) == (host, port)
    assert host_of(text) == host
    assert join_host_port(host, port) == text


def test_bare_ipv6_address_has_no_port_if_the_port_is_optional() -> None:
    assert split_host_port("2001:db8::1:53") == ("2001:db8::1:53", "")
    assert parse_host_port("2001:db8::1:53", default_port=6783) == ("2001:db8::1:53", 6783)


@pytest.mark.parametrize(
    ("text", "expected"),
    [("a:65535", ("a", 65535)), (":0", ("", 0)), ("[::1]:53", ("::1", 53)), ("::1:53", ("::1", 53))],
)
def test_parse_returns_a_numeric_port(text: str, expected: tuple[str, int]) -> None:
    assert parse_host_port(text) == expected


def test_default_port_applies_only_if_none_is_given() -> None:
    assert parse_host_port("a", default_port=53) == ("a", 53)
    assert parse_host_port("a:54", default_port=53) == ("a", 54)


@pytest.mark.parametrize("text", ["", "53", "a", "a:", "a:x", "a:-1", "a:65536", "a:²", "[::1]"])
def test_missing_or_invalid_port_is_rejected(text: str) -> None:
    with pytest.raises(UsageError, match="expected HOST:PORT"):
        parse_host_port(text)
