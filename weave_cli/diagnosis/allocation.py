"""Whether containers on this host get addresses, now and while other hosts are down. No I/O."""

from __future__ import annotations

from weave_cli.router_api.report.ipam import PauseCode


def describe_pause(code: str) -> str:
    """Describe a PauseCode, which may be an unknown one from a later version."""
    match code:
        case PauseCode.INCOMPLETE_RECORDS:
            return "waiting for another host to connect, because address records were lost"
        case PauseCode.UNCONFIRMED_LEASE:
            return "waiting for the majority to confirm this ephemeral host"
        case PauseCode.INTERRUPTED_MERGE:
            return "waiting for an unreachable host that was merging this mesh with another one"
    return "paused"
