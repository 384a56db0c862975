"""Results of firewall probes, which cli/doctor explains to the user. No I/O."""

from __future__ import annotations

from typing import Final, NamedTuple

#: The tables of iptables-nft, which must be changed through iptables.
_IPTABLES: Final = ("raw", "mangle", "nat", "filter", "security")

#: Protocol and port number.
Port = tuple[str, int]


class DroppingChain(NamedTuple):
    """Where nftables dropped a packet: in `chain`, which is `base_chain` or was reached from it.

    `is_leaving` means that the packet already had an output device, and `is_policy` that no rule dropped it.
    """

    family: str
    table: str
    base_chain: str
    chain: str
    is_leaving: bool = False
    is_policy: bool = False

    def __str__(self) -> str:
        if self.is_firewalld:
            return "firewalld"
        if self.is_iptables:
            table = "" if self.table == "filter" else f", table {self.table}"
            return f"chain {self.chain} of {self.family}tables{table}"
        return f"chain {self.chain} of the nftables table {self.family} {self.table}"

    @property
    def is_firewalld(self) -> bool:
        return self.table == "firewalld"

    @property
    def is_iptables(self) -> bool:
        return is_iptables_table(self.family, self.table)


class BridgeProbe(NamedTuple):
    """Whether two endpoints on the weave bridge can reach each other.

    `dropping_chain` is None if nothing was dropped, or if nftables could not trace it.
    """

    passes: bool
    dropping_chain: DroppingChain | None = None


class BlockedPort(NamedTuple):
    """A port that a probe did not reach, with the chain that dropped the packet, if known."""

    port: Port
    dropping_chain: DroppingChain | None
    drops_replies: bool = False
    """Packets to this UDP port are dropped even after this host has sent from it."""


class PortProbe(NamedTuple):
    """The blocked ports on `device`, through which packets from other hosts arrive."""

    device: str
    blocked: tuple[BlockedPort, ...]
    is_ipv6: bool = False
    own: str = ""
    other: str = ""
    """The address of the simulated host, which sent to `own`."""
    blocked_outgoing: tuple[BlockedPort, ...] = ()
    """The ports of that host that this one cannot reach, of those that were probed."""
    skipped: int = 0
    """The number of rules that the probe could not apply."""


def is_iptables_table(family: str, table: str) -> bool:
    """Whether the table is managed by iptables-nft."""
    return family in ("ip", "ip6") and table in _IPTABLES
