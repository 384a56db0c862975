"""Limits and fixed values of the messages about networks."""

from unittest.mock import Mock

import pytest

from tests.unit.router.networks.nodes import Node
from tests.unit.router.networks.updates import A, encode_update
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.net.network_definition import Definition, fingerprint
from weave_cli.router.networks import messages
from weave_cli.router.networks.messages import NetworkUpdate, decode_update

_UPDATE = encode_update(a=(1, {7, 8}), b=(1, set()))


@pytest.mark.parametrize(
    ("limit", "value"), [("_MAX_VNIS", 2), ("_MAX_PEERS", 2), ("_MAX_MESSAGE_BYTES", len(_UPDATE))]
)
def test_an_update_beyond_a_limit_is_refused(monkeypatch, limit, value):
    monkeypatch.setattr(messages, limit, value)
    assert len(decode_update(_UPDATE).peers) == 2
    monkeypatch.setattr(messages, limit, value - 1)
    with pytest.raises(RemoteProtocolError):
        decode_update(_UPDATE)


def test_a_fingerprint_is_the_one_that_release_0_6_reports():
    definition = Definition(
        version=1, subnet="10.48.0.0/24", options=(("a", "b"),), allocated_from="10.32.0.0/24"
    )
    assert fingerprint("shop", definition) == "3f306db840d9"


def test_an_unknown_network_is_sent_as_an_empty_update():
    networks = Node().channel
    networks.channel = Mock()
    networks.send_to(A, "unknown")
    networks.channel.unicast.assert_called_once_with(A, NetworkUpdate().encode(0))


@pytest.mark.parametrize("allocated_from", [5, "10.32.0.0/25"])
def test_a_counterpart_must_be_a_subnet_of_the_same_size(allocated_from):
    definition = Definition(version=1, subnet="10.48.0.0/24", allocated_from=allocated_from)
    with pytest.raises(RemoteProtocolError, match="invalid allocatedFrom"):
        decode_update(NetworkUpdate({}, {"shop": definition}).encode(0))
