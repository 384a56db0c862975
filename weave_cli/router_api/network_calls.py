"""The API calls about shared networks. No I/O."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from weave_cli.router_api import responses
from weave_cli.router_api.endpoints import JSON_TYPE, Call, make_path
from weave_cli.router_api.network_copies import Copy, encode_copy
from weave_cli.router_api.report.networks import HostCopy
from weave_cli.router_api.shared_networks import (
    NetworkEntry,
    NetworkList,
    NetworkRequest,
    decode_entries,
    encode_request,
)


def list_networks() -> Call[list[NetworkEntry]]:
    """The mesh-wide networks, sorted by name."""
    return Call(method="GET", path="/network", accept=JSON_TYPE, read=_read_networks)


def list_network_entries() -> Call[list[NetworkEntry]]:
    """The mesh-wide networks, including removed ones."""
    return Call(method="GET", path="/network", accept=JSON_TYPE, read=_read_entries)


def create_network(name: str, request: NetworkRequest) -> Call[str]:
    """Create a network on all hosts.

    Returns a note if its subnet overlaps that of the automatic network, otherwise an empty string.
    """
    form = encode_request(request)
    return Call(method="PUT", path=make_path("network", name), form=form, read=responses.read_text)


def remove_network(name: str) -> Call[None]:
    """Remove a network from all hosts. Raises RequestRefused while it has containers."""
    return Call(method="DELETE", path=make_path("network", name), read=responses.check)


def watch_networks(revision: str) -> Call[NetworkList]:
    """Wait for a revision other than this one, and return its list."""
    form = (("revision", revision),)
    return Call(method="POST", path="/network-watch", form=form, is_blocking=True, read=_read_list)


def put_copies(revision: str, copies: Mapping[str, Copy], pools: Iterable[str]) -> Call[None]:
    """Report the result of applying a revision to this host's Docker, and Docker's address pools."""
    text = json.dumps({name: encode_copy(copy) for name, copy in copies.items()})
    form = (("revision", revision), ("copies", text), *(("pool", pool) for pool in pools))
    return Call(method="PUT", path="/network-copies", form=form, read=responses.check)


def list_host_copies(name: str, *, is_local: bool = False) -> Call[list[HostCopy]]:
    """The current state of a network on each host, this one first."""
    form = (("local", "true"),) if is_local else ()
    return Call(method="GET", path=make_path("network", name, "hosts"), form=form, read=responses.read_json)


def accept_network(name: str) -> Call[None]:
    """Let this host apply a network that waits for its operator."""
    return Call(method="POST", path=make_path("network", name, "accept"), read=responses.check)


def _read_entries(response: responses.Response) -> list[NetworkEntry]:
    return decode_entries(responses.read_json(response))


def _read_networks(response: responses.Response) -> list[NetworkEntry]:
    return [entry for entry in _read_entries(response) if not entry.definition.is_removed]


def _read_list(response: responses.Response) -> NetworkList:
    document = responses.read_json(response)
    requested = frozenset(document.get("requested", ()))
    return NetworkList(
        document["revision"], decode_entries(document["networks"]), requested, response.instance
    )
