"""Finds out which version of weave the other hosts run. Releases before 0.6.0 have to be asked."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import suppress
from typing import Final

from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.networks.host_reports import HostReports
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router.peers.inquiry_messages import FACTS
from weave_cli.router_api.network_copies import decode_text

#: Time for a new peer's report to arrive.
_DELAY_S: Final = 2.0
#: It takes longer while many hosts join, and asking each of them would slow that down further.
_DELAY_PER_HOST_S: Final = 0.5
#: Go routers never respond.
_MAX_ATTEMPTS: Final = 3


class PeerVersions:
    def __init__(self, node: MeshNode, reports: HostReports, inquiries: InquiryService) -> None:
        self._node = node
        self._reports = reports
        self._inquiries = inquiries
        # Both by UID, which changes when a router restarts.
        self._versions: dict[int, str] = {}
        self._attempts: Counter[int] = Counter()
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def list_known(self) -> dict[PeerName, str]:
        asked = {
            peer.name: self._versions[peer.uid] for peer in self._node.peers() if peer.uid in self._versions
        }
        return asked | {name: report.release for name, report in self._reports.current().items()}

    def check_soon(self) -> None:
        if self._list_missing():
            self._wake.set()

    def start(self) -> None:
        self._task = supervise("peer versions", self._run)

    def stop(self) -> None:
        if self._task:
            self._task.cancel()

    def _list_missing(self) -> dict[PeerName, int]:
        known = self.list_known()
        return {
            peer.name: peer.uid
            for peer in self._node.peers()
            if peer.name not in known and self._attempts[peer.uid] < _MAX_ATTEMPTS
        }

    async def _run(self) -> None:
        while True:
            await self._wake.wait()
            await asyncio.sleep(_DELAY_S)  # first, because a host that has just joined knows few peers
            await asyncio.sleep(_DELAY_PER_HOST_S * self._node.count_peers() - _DELAY_S)
            self._wake.clear()
            await self._check()

    async def _check(self) -> None:
        for uid in self._attempts.keys() - {peer.uid for peer in self._node.peers()}:
            del self._attempts[uid]
            self._versions.pop(uid, None)
        missing = self._list_missing()
        self._attempts.update(missing.values())
        for name, content in (await self._inquiries.ask_all(FACTS, (), missing)).items():
            with suppress(JsonError):
                self._versions[missing[name]] = decode_text(Json(content)["version"].text())
