"""The API calls about the state of shared networks. Routers before 0.6.0 lack them. No I/O."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from weave_cli.router_api import responses
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.network_copies import Copy, encode_copy
from weave_cli.router_api.report.networks import HostCopy
from weave_cli.router_api.shared_networks import NetworkList, decode_entries


def watch_networks(revision: str) -> Call[NetworkList | None]:
    """Wait for a revision other than this one, and return its list; None if unsupported."""
    form = (("revision", revision),)
    return Call(method="POST", path="/network-watch", form=form, is_blocking=True, read=_find_list)


def put_copies(revision: str, copies: Mapping[str, Copy]) -> Call[None]:
    """Report the result of applying a revision to this host's Docker."""
    text = json.dumps({name: encode_copy(copy) for name, copy in copies.items()})
    form = (("revision", revision), ("copies", text))
    return Call(method="PUT", path="/network-copies", form=form, read=responses.check_present)


def list_host_copies(name: str, *, is_local: bool = False) -> Call[list[HostCopy] | None]:
    """The current state of a network on each host, this one first; None if unsupported."""
    form = (("local", "true"),) if is_local else ()
    return Call(method="GET", path=f"/network/{quote(name, safe='')}/hosts", form=form, read=_find_json)


def accept_network(name: str) -> Call[None]:
    """Let this host apply a network that waits for its operator."""
    return Call(method="POST", path=f"/network/{quote(name, safe='')}/accept", read=responses.check)


def _find_list(response: responses.Response) -> NetworkList | None:
    if not (document := _find_json(response)):
        return None
    requested = frozenset(document.get("requested", ()))
    return NetworkList(
        document["revision"], decode_entries(document["networks"]), requested, response.instance
    )


def _find_json(response: responses.Response) -> Any:
    return None if response.status == 404 else responses.read_json(response)
