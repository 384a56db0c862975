"""Shared networks in the router's API and in Docker, which outlive an upgrade of one program."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import Mock

from multidict import MultiDict

from tests.unit.formats.format import NETWORKS, Format
from weave_cli.engine.docker_network import decode_network
from weave_cli.engine.networks import create_network
from weave_cli.plugin.network_comparison import Comparison, compare, to_docker_network
from weave_cli.router_api import shared_networks
from weave_cli.router_api.shared_networks import NetworkEntry, NetworkRequest

_ENTRIES = [NetworkEntry(name, f"name:{name}", NETWORKS[name], ("host2",)) for name in sorted(NETWORKS)]
_OPTIONS = (
    ("works.weave.ipv6-subnet", "fd00::/64"),
    ("works.weave.isolated", "containers"),
)
_IN_DOCKER = to_docker_network(
    NetworkEntry("shop", "isolate-containers:shop", replace(NETWORKS["shop"], options=_OPTIONS)),
    has_ipv6=True,
)


def _create_in_docker(_: Comparison) -> Any:
    client = Mock()
    create_network(client, _IN_DOCKER)
    arguments = client.api.create_network.call_args.kwargs
    del arguments["labels"]["works.weave"]  # the version
    return arguments


def _compare_with_docker(arguments: Any) -> Comparison:
    fields = {
        "driver": "Driver",
        "ipam": "IPAM",
        "options": "Options",
        "labels": "Labels",
        "internal": "Internal",
    }
    row = {"Id": "n1", "Name": "shop"} | {field: arguments[key] for key, field in fields.items()}
    return compare("shop", _IN_DOCKER, decode_network(row), is_in_use=False)


SHARED_NETWORKS = {
    "list of networks": Format(_ENTRIES, shared_networks.encode_entries, shared_networks.decode_entries),
    "request for a network": Format(
        NetworkRequest(subnet="10.32.8.0/24", options={"b": "x=y", "a": ""}, is_internal=True),
        lambda request: [*map(list, shared_networks.encode_request(request))],
        lambda form: shared_networks.decode_request(MultiDict(form)),
    ),
    "network in Docker": Format(Comparison(), _create_in_docker, _compare_with_docker),
}
