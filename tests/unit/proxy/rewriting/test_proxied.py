"""Which containers the proxy attaches, and with which addresses."""

from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import AddressSpec, Fixed, FromSubnet, parse_cidr
from weave_cli.proxy.rewriting.proxied import Attachment, Skipped, decide, is_named_network

_DEFAULT = (FromSubnet(None),)


def _net(text: str) -> FromSubnet:
    return FromSubnet(parse_cidr(text))


def _ip(text: str) -> Fixed:
    return Fixed(parse_cidr(text))


@pytest.mark.parametrize(
    ("mode", "environment", "specs"),
    [
        ("", [], _DEFAULT),
        ("default", ["A=1"], _DEFAULT),
        ("bridge", [], _DEFAULT),
        ("none", [], _DEFAULT),  # disables only Docker's network
        ("", ["WEAVE_CIDR="], _DEFAULT),
        ("", ["WEAVE_CIDR=  "], _DEFAULT),
        ("", ["WEAVE_CIDR=net:default"], _DEFAULT),
        ("", ["WEAVE_CIDR=10.2.1.1/24"], (_ip("10.2.1.1/24"),)),
        ("", ["WEAVE_CIDR=ip:10.2.1.1/24"], (_ip("10.2.1.1/24"),)),
        ("", ["WEAVE_CIDR=net:10.2.2.0/24"], (_net("10.2.2.0/24"),)),
        (
            "bridge",
            ["X=WEAVE_CIDR=none", "WEAVE_CIDR=10.2.1.1/24 net:10.2.2.0/24\tnet:default"],
            (_ip("10.2.1.1/24"), _net("10.2.2.0/24"), FromSubnet(None)),
        ),
        ("", ["WEAVE_CIDR=10.2.1.1/24", "WEAVE_CIDR=none"], (_ip("10.2.1.1/24"),)),  # the first wins
        ("site_default", ["WEAVE_CIDR=net:default"], _DEFAULT),  # besides the network of a Compose project
    ],
)
def test_container_is_attached(mode: str, environment: list[str], specs: tuple[AddressSpec, ...]) -> None:
    assert decide(mode, environment, wants_default_ipalloc=True) == Attachment(specs=specs)


@pytest.mark.parametrize(
    ("mode", "environment", "wants_default", "reason"),
    [
        ("host", ["WEAVE_CIDR=10.2.1.1/24"], True, "--net=host"),
        ("container:auto", [], True, "--net=container:auto"),
        ("weave", [], True, "--net=weave"),
        ("some-network", ["WEAVE_CIDR="], True, "--net=some-network"),
        ("", ["WEAVE_CIDR=none"], True, "WEAVE_CIDR=none"),
        ("", [], False, "--no-default-ipalloc"),
    ],
)
def test_container_is_skipped(mode: str, environment: list[str], wants_default: bool, reason: str) -> None:
    decision = decide(mode, environment, wants_default_ipalloc=wants_default)
    assert isinstance(decision, Skipped) and reason in decision.reason


def test_empty_variable_requests_an_address_even_with_no_default_ipalloc() -> None:
    assert decide("", ["WEAVE_CIDR="], wants_default_ipalloc=False) == Attachment(specs=_DEFAULT)


@pytest.mark.parametrize(
    "text", ["10.2.1.1", "nonsense", "10.2.1.1/24 nonsense", "999.0.0.1/24", "net:10.2.1.1/24", "net:"]
)
def test_invalid_variable_is_reported(text: str) -> None:
    with pytest.raises(UsageError, match="WEAVE_CIDR: invalid"):
        decide("", [f"WEAVE_CIDR={text}"], wants_default_ipalloc=True)


def test_only_user_defined_networks_are_named() -> None:
    assert [is_named_network(mode) for mode in ("", "bridge", "none", "host", "container:x", "weave")] == [
        *[False] * 5,
        True,
    ]
