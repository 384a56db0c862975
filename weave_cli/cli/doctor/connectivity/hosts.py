"""Selects the hosts to test: all, or those that the user named."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import split_host_port
from weave_cli.router_api.report.report_states import is_ourself
from weave_cli.router_api.report.reports import Report

#: States of connections that do not work, or not yet.
_DOWN: Final = ("failed", "retrying", "connecting", "waiting")


@dataclass(frozen=True, slots=True, kw_only=True)
class Hosts:
    """names: peers to test; down: addresses of hosts that should be connected but are not, and why."""

    names: frozenset[str]
    down: dict[str, str]


def choose_hosts(report: Report, wanted: Sequence[str]) -> Hosts:
    """Select hosts by nickname, peer name or address; all if none are given.

    Naming only this host selects no others. Raises UsageError for unknown hosts.
    """
    router = report["Router"]
    others = {peer["Name"]: peer["NickName"] for peer in router["Peers"] if peer["Name"] != router["Name"]}
    down = {
        one["Address"]: one["Info"] or one["State"]
        for one in router["Connections"]
        if one["State"] in _DOWN and not is_ourself(one["Info"])
    }
    if not wanted:
        return Hosts(names=frozenset(others), down=down)
    ours = [one["Address"] for one in router["Connections"] if is_ourself(one["Info"])]
    own = {router["Name"], router["NickName"], *ours, *map(_without_port, ours)}
    names, addresses, unknown = set[str](), set[str](), []
    for word in wanted:
        named = {name for name, nickname in others.items() if word.lower() == name or word == nickname}
        dialled = {address for address in down if word in (address, _without_port(address))}
        named |= {
            remote["Name"]
            for peer in router["Peers"]
            if peer["Name"] == router["Name"]
            for remote in peer["Connections"] or ()
            if word in (remote["Address"], _without_port(remote["Address"]))
        }
        if not named and not dialled and word not in own:
            unknown.append(word)
        names |= named
        addresses |= dialled
    if unknown:
        known = sorted(nickname or name for name, nickname in others.items()) + sorted(down)
        raise UsageError(
            f"the mesh has no host {', '.join(unknown)}",
            hint=f"It has: {', '.join(known) or 'this host only'}.",
        )
    return Hosts(names=frozenset(names), down={key: why for key, why in down.items() if key in addresses})


def _without_port(address: str) -> str:
    return split_host_port(address)[0]
