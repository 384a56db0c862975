"""Selects the hosts to test: all, or those that the user named."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import host_of
from weave_cli.diagnosis.connections import is_needed, is_self
from weave_cli.diagnosis.host_states import Host, list_hosts
from weave_cli.router_api.report.reports import Report

#: States of targets without a working connection.
_DOWN: Final = ("failed", "retrying", "connecting", "waiting")


@dataclass(frozen=True, slots=True, kw_only=True)
class Hosts:
    """The hosts selected for a connectivity test.

    `names` are the peers to test; `down` has the reason for each missing host, by the address that this
    host dials, or else by nickname.
    """

    names: frozenset[str]
    down: dict[str, str]
    untested: tuple[str, ...] = ()
    """Missing hosts that this host does not dial. They may be off on purpose, so they fail only if named."""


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
    # A host behind NAT is no target. Any machine can be refused, so a refusal alone does not count.
    absent = [host for host in list_hosts(report) if not host.is_in_mesh and (host.owned or host.is_silent)]
    if not requested:
        untested = tuple(host.label for host in absent if not host.is_dialled)
        return Hosts(names=frozenset(others), down=down, untested=untested)
    own_addresses = [connection["Address"] for connection in router["Connections"] if is_self(connection)]
    own = {router["Name"], router["NickName"], *own_addresses, *map(host_of, own_addresses)}
    names = set[str]()
    failed: dict[str, str] = {}
    unknown = []
    for host in requested:
        named = {name for name, nickname in others.items() if host.lower() == name or host == nickname}
        named |= {
            remote["Name"]
            for peer in router["Peers"]
            if peer["Name"] == router["Name"]
            for remote in peer["Connections"] or ()
            if host in (remote["Address"], host_of(remote["Address"]))
        }
        missing = {address: why for address, why in down.items() if host in (address, host_of(address))}
        if not named and not missing and host not in own:
            missing = {other.label: other.reason for other in absent if _is_called(other, host)}
            if not missing:
                unknown.append(host)
        names |= named
        failed |= missing
    if unknown:
        known = sorted(nickname or name for name, nickname in others.items()) + sorted(down)
        raise UsageError(
            f"unknown host: {', '.join(unknown)}",
            hint=f"Hosts in the mesh: {', '.join(known) or 'this host only'}.",
        )
    return Hosts(names=frozenset(names), down=failed)


def _is_called(host: Host, name: str) -> bool:
    return name.lower() == host.key or name in (host.label, host.address)
