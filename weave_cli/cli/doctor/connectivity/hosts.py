"""Selects the hosts to test: all, or those that the user named."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import host_of
from weave_cli.router_api.report.connections import is_needed, is_self
from weave_cli.router_api.report.reports import Report

#: States of targets without a working connection.
_DOWN: Final = ("failed", "retrying", "connecting", "waiting")


@dataclass(frozen=True, slots=True, kw_only=True)
class Hosts:
    """The hosts selected for a connectivity test.

    `names` are the peers to test; `down` maps the addresses of unconnected targets to the reason.
    """

    names: frozenset[str]
    down: dict[str, str]


def choose_hosts(report: Report, requested: Sequence[str]) -> Hosts:
    """Select hosts by nickname, peer name or address; all if none are given.

    Naming only this host selects no others. Raises UsageError for unknown hosts.
    """
    router = report["Router"]
    others = {peer["Name"]: peer["NickName"] for peer in router["Peers"] if peer["Name"] != router["Name"]}
    down = {
        connection["Address"]: connection["Info"] or connection["State"]
        for connection in router["Connections"]
        if connection["State"] in _DOWN and is_needed(connection)
    }
    if not requested:
        return Hosts(names=frozenset(others), down=down)
    own_addresses = [connection["Address"] for connection in router["Connections"] if is_self(connection)]
    own = {router["Name"], router["NickName"], *own_addresses, *map(host_of, own_addresses)}
    names = set[str]()
    addresses = set[str]()
    unknown = []
    for host in requested:
        named = {name for name, nickname in others.items() if host.lower() == name or host == nickname}
        dialled = {address for address in down if host in (address, host_of(address))}
        named |= {
            remote["Name"]
            for peer in router["Peers"]
            if peer["Name"] == router["Name"]
            for remote in peer["Connections"] or ()
            if host in (remote["Address"], host_of(remote["Address"]))
        }
        if not named and not dialled and host not in own:
            unknown.append(host)
        names |= named
        addresses |= dialled
    if unknown:
        known = sorted(nickname or name for name, nickname in others.items()) + sorted(down)
        raise UsageError(
            f"unknown host: {', '.join(unknown)}",
            hint=f"Hosts in the mesh: {', '.join(known) or 'this host only'}.",
        )
    return Hosts(names=frozenset(names), down={key: why for key, why in down.items() if key in addresses})
