"""The stored corpus: one text file per parser, one hex-encoded input per line."""

from __future__ import annotations

from collections.abc import Iterable
from importlib import import_module
from pathlib import Path
from typing import Final, Protocol, cast

_CORPUS: Final = Path(__file__).parent / "corpus"

PARSERS: Final = (
    "gob",
    "intro",
    "wire",
    "envelope",
    "topology",
    "addresses",
    "names",
    "containers",
    "discovery",
    "dns",
    "heartbeat",
    "plugin",
    "sleeve",
    "carrier",
    "whereabouts",
    "mtu",
    "inquiry",
    "rejections",
    "leases",
    "founding",
    "merging",
    "witness",
    "members",
    "join",
    "networks",
    "network_hosts",
    "daemon_json",
    "forward",
    "internal_dns",
    "mdns",
    "placements",
    "digests",
)


class Parser(Protocol):
    """The interface of a fuzz target module."""

    def seeds(self) -> list[bytes]:
        """Return the initial inputs."""
        ...

    def check(self, data: bytes) -> None:
        """Raise if the parser misbehaves on this input."""
        ...


def parser(name: str) -> Parser:
    return cast(Parser, import_module(f"tests.fuzz.{name}"))


def kept(name: str) -> list[bytes]:
    """Load the stored corpus of a parser."""
    path = _CORPUS / f"{name}.hex"
    return [bytes.fromhex(line) for line in path.read_text().splitlines()] if path.exists() else []


def keep(name: str, inputs: Iterable[bytes]) -> None:
    """Replace the stored corpus, shortest inputs first."""
    lines = [data.hex() for data in sorted(set(inputs), key=lambda data: (len(data), data))]
    (_CORPUS / f"{name}.hex").write_text("".join(f"{line}\n" for line in lines))
