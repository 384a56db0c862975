"""The `--ipalloc-init` option: how the address range is first divided among peers. No I/O.

The CLI validates the option before it starts anything, and the router applies it
(docs/protocol/addresses.md). Persisted state takes precedence over it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name, parse_peer_name

_HINT: Final = "Use consensus, consensus=NUMBER_OF_HOSTS, seed=PEER_NAME,... or observer."


@dataclass(frozen=True, slots=True, kw_only=True)
class IpamInit:
    """A value of `--ipalloc-init`. The default is `consensus`.

    peer_count: the initial number of hosts; 0 for the peers given at launch plus this one. seeds: peers that
    divide the range without consensus. is_observer: wait for other peers to divide it.
    """

    peer_count: int = 0
    seeds: tuple[PeerName, ...] = ()
    is_observer: bool = False

    def __str__(self) -> str:
        if self.is_observer:
            return "observer"
        if self.seeds:
            return "seed=" + ",".join(format_peer_name(seed) for seed in self.seeds)
        return f"consensus={self.peer_count}" if self.peer_count else "consensus"


def parse_ipam_init(text: str) -> IpamInit:
    """Parse the value of `--ipalloc-init`. Raises UsageError with Weave Net's messages."""
    mode, has_parameter, parameter = text.partition("=")
    match mode:
        case "consensus":
            return IpamInit(peer_count=_parse_count(parameter) if has_parameter else 0)
        case "seed":
            if not has_parameter:
                raise _invalid("seed mode requires peer name list")
            return IpamInit(seeds=_parse_seeds(parameter))
        case "observer":
            if has_parameter:
                raise _invalid("observer mode takes no parameter")
            return IpamInit(is_observer=True)
    raise _invalid(f"unknown mode: {mode}")


def choose_ipam_init(init: str | None, init_peer_count: int | None) -> IpamInit:
    """Combine `--ipalloc-init` and the older `--init-peer-count`. Raises UsageError if both are given."""
    if init is not None and init_peer_count is not None:
        raise UsageError(
            "--ipalloc-init and --init-peer-count are mutually exclusive",
            hint=f"Use only --ipalloc-init; consensus={init_peer_count} is the equivalent value.",
        )
    if init is not None:
        return parse_ipam_init(init)
    return IpamInit(peer_count=init_peer_count or 0)


def _parse_count(text: str) -> int:
    if not (text.isascii() and text.isdigit()):
        raise _invalid(f"bad consensus parameter: {text!r} is not a number of hosts")
    return int(text)


def _parse_seeds(text: str) -> tuple[PeerName, ...]:
    """Parse a comma-separated list of seed peers.

    They are sorted and deduplicated, so that every seed divides the range identically.
    """
    try:
        seeds = set(map(parse_peer_name, text.split(",") if text else ()))
    except UsageError as error:
        raise _invalid(f"bad seed parameter: {error.message}") from error
    if UNKNOWN_PEER in seeds:
        raise _invalid(f"bad seed parameter: {format_peer_name(UNKNOWN_PEER)} is reserved")
    return tuple(sorted(seeds))


def _invalid(reason: str) -> UsageError:
    return UsageError(f"Unable to parse --ipalloc-init: {reason}", hint=_HINT)
