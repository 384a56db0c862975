"""What trials with packets find out about the firewall. Pure; doctor/checks/firewall.py explains it."""

from __future__ import annotations

from typing import Final, NamedTuple

#: Of iptables-nft: their rules are for iptables to change.
_IPTABLES: Final = ("raw", "mangle", "nat", "filter", "security")

#: Protocol and number.
Port = tuple[str, int]


class Dropper(NamedTuple):
    """Where nftables dropped a packet: in a base chain of a table, or in `chain`, called from there.

    is_leaving: the packet had a device to leave by.
    """

    family: str
    table: str
    base_chain: str
    chain: str
    is_leaving: bool = False

    def __str__(self) -> str:
        if self.is_firewalld:
            return "firewalld"
        if self.is_iptables:
            table = "" if self.table == "filter" else f", table {self.table}"
            return f"chain {self.chain} of {self.family}tables{table}"
        return f"chain {self.chain} of the nftables table {self.family} {self.table}"

    @property
    def insert(self) -> str:
        """The beginning of a command that adds a rule in front."""
        return f"nft insert rule {self.family} {self.table} {self.base_chain}"

    @property
    def is_firewalld(self) -> bool:
        return self.table == "firewalld"

    @property
    def is_iptables(self) -> bool:
        return is_of_iptables(self.family, self.table)


class BridgeTrial(NamedTuple):
    """Whether two endpoints on the weave bridge reach each other.

    dropper: of a packet between them; None when nothing was dropped, or nftables does not know.
    """

    passes: bool
    dropper: Dropper | None = None


class BlockedPort(NamedTuple):
    """One that packets of other hosts do not reach; dropper as above."""

    port: Port
    dropper: Dropper | None


class PortTrial(NamedTuple):
    """device: of this host, by which packets of other hosts come."""

    device: str
    blocked: tuple[BlockedPort, ...]
    is_ipv6: bool = False


def is_of_iptables(family: str, table: str) -> bool:
    """Is it a table that iptables-nft makes, and changes?"""
    return family in ("ip", "ip6") and table in _IPTABLES
