"""The Traefiks on this host that mount a socket of discovery. No I/O; `now` is monotonic."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from weave_cli.router_api.discovery import ContainerDetails

#: A container's record is removed and put again when it restarts. Its constraints must hold in between.
_LINGER_S: Final = 15.0


class _Reader(NamedTuple):
    sockets: tuple[str, ...]
    used_labels: tuple[str, ...]
    expires_at: float = math.inf


class Readers:
    def __init__(self) -> None:
        self._readers: dict[str, _Reader] = {}

    def put(self, container_id: str, details: ContainerDetails | None) -> None:
        """`weave attach` reads no settings, so its details leave the known ones."""
        if details and details.used_labels is not None:
            self._readers[container_id] = _Reader(details.sockets, details.used_labels)

    def remove(self, container_id: str, now: float) -> None:
        self._readers = {key: reader for key, reader in self._readers.items() if now < reader.expires_at}
        if reader := self._readers.get(container_id):
            self._readers[container_id] = reader._replace(expires_at=min(reader.expires_at, now + _LINGER_S))

    def count_running(self, network: str) -> int:
        return sum(reader.expires_at == math.inf for reader in self._list(network))

    def list_used_labels(self, network: str, now: float) -> set[str]:
        """The labels that the settings of the Traefiks on this network's socket name."""
        readers = (reader for reader in self._list(network) if now < reader.expires_at)
        return {label for reader in readers for label in reader.used_labels}

    def _list(self, network: str) -> list[_Reader]:
        return [
            reader for reader in self._readers.values() if not reader.sockets or network in reader.sockets
        ]
