"""The state of the networks on all hosts: from gossip for the report, and from an inquiry for commands."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from weave_cli import __version__
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.diagnosis.host_states import list_hosts, natural_key
from weave_cli.net.addresses import Cidr
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.monitor import NetworkMonitor
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router_api.network_copies import Copy, CopyState, decode_copy, encode_copy
from weave_cli.router_api.report.networks import HostCopy, HostExposure, NetworkProblem, to_problem
from weave_cli.router_api.report.reports import Report

#: The inquiry topic. Go routers do not respond.
NETWORK_STATE: Final = "network-state"
#: A response must fit in an inquiry message.
_MAX_COPY_BYTES: Final = 30_000
#: Peers serve only a few inquiries at a time, and starting a container may need one.
_MAX_CONCURRENT_INQUIRIES: Final = 3


class NetworkStatus:
    def __init__(
        self,
        node: MeshNode,
        channel: NetworkChannel,
        monitor: NetworkMonitor,
        inquiries: InquiryService,
        count_free: Callable[[Cidr], int],
    ) -> None:
        """count_free: the number of this host's free addresses in a part of the range."""
        self._node = node
        self._us = node.local_peer.name
        self._channel = channel
        self._arbiter = monitor.arbiter
        self._reports = monitor.reports
        self._inquiries = inquiries
        self._count_free = count_free
        self._asking = asyncio.Semaphore(_MAX_CONCURRENT_INQUIRIES)
        self.feed = monitor.feed

    def add_to(self, report: Report) -> None:
        versions = {peer: host.release for peer, host in self._reports.current().items()}
        if others := {format_peer_name(peer): text for peer, text in versions.items() if text != __version__}:
            report["OtherVersions"] = others
        if problems := sorted(self._list_problems(), key=lambda row: (row["Network"], row["NickName"])):
            report["NetworkProblems"] = problems

    def list_exposures(self) -> dict[str, Mapping[str, HostExposure]]:
        """The exposures by peer name and network."""
        return {format_peer_name(peer): report.exposures for peer, report in self._reports.current().items()}

    async def respond(self, about: Sequence[str]) -> Mapping[str, Any]:
        """Compare a network with Docker now, and describe the result."""
        name = about[0] if about else ""
        await self.feed.refresh()
        copy = self._arbiter.find_copy(name)
        count = len(copy.running)
        while copy.running and len(json.dumps(encode_copy(copy))) > _MAX_COPY_BYTES:
            copy = copy._replace(running=copy.running[: len(copy.running) // 2])
        definition = self._channel.networks.get(name)
        free = self._count_free(definition.reserved) if definition and not definition.is_removed else 0
        response = {"copy": encode_copy(copy), "count": count, "free": free}
        # Not a state of the copy: a host that excludes a network can still have an orphaned one.
        return response | {"excluded": True} if self._channel.is_excluded(name) else response

    async def inspect_local(self, name: str) -> HostCopy:
        """This host's state. Raises UsageError for an unknown network."""
        if name not in self._channel.latest:
            raise UsageError(f"there is no network {name!r:.80}")
        return self._read_response(name, self._us, await self.respond([name]))

    async def inspect(self, name: str, report: Report) -> list[HostCopy]:
        """The state of each host, this one first. Raises UsageError for an unknown network."""
        local = await self.inspect_local(name)
        silent = {peer["Name"] for peer in report["Router"].get("SilentPeers", ())}
        peers = [
            peer.name
            for peer in self._node.peers()
            if peer.name != self._us and format_peer_name(peer.name) not in silent
        ]
        async with self._asking:
            for peer in peers:  # a broadcast can get lost while routes change
                self._channel.send_to(peer, name)
            responses = await self._inquiries.ask_all(NETWORK_STATE, [name], peers)
        rows = [self._read_response(name, peer, content) for peer, content in responses.items()]
        asked = set(map(format_peer_name, peers))
        rows += [
            _make_row(host.key, host.label, Copy(CopyState.OFFLINE))
            for host in list_hosts(report)
            if host.key not in asked
        ]
        return [local, *sorted(rows, key=lambda row: natural_key(row["nickname"]))]

    def _read_response(self, name: str, peer: PeerName, content: Mapping[str, Any] | None) -> HostCopy:
        latest = self._channel.latest.get(name)
        report = self._reports.current().get(peer)
        with suppress(JsonError, UsageError):
            response = Json(content)
            count = response["count"].integer()
            free = response["free"].integer()
            copy = decode_copy(response["copy"].raw)
            row = self._describe(peer, copy)
            if copy.state is not CopyState.NO_PLUGIN:
                row["containerCount"] = count
                if latest and copy.version != latest.version:
                    row["state"] = CopyState.PENDING
            if response.get("excluded", False).boolean() and copy.state is not CopyState.ORPHANED:
                row["state"] = CopyState.EXCLUDED
            row["freeAddresses"] = free
            row["exposure"] = report.exposures.get(name) if report else None
            return row
        return self._describe(peer, Copy(CopyState.PENDING if report else CopyState.UNKNOWN))

    def _list_problems(self) -> Iterator[NetworkProblem]:
        for peer, report in self._reports.current().items():
            for name, copy in report.problems.items():
                yield to_problem(name, self._describe(peer, copy), is_local=peer == self._us)

    def _describe(self, peer: PeerName, copy: Copy) -> HostCopy:
        return _make_row(format_peer_name(peer), self._node.nickname_of(peer), copy)


def _make_row(name: str, nickname: str, copy: Copy) -> HostCopy:
    return {
        "name": name,
        "nickname": escape_line(nickname or name),
        "state": copy.state,
        "details": list(copy.details),
        "containers": encode_copy(copy)["running"],
        "containerCount": None,
        "freeAddresses": None,
        "exposure": None,
    }
