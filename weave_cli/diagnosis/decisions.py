"""The decisions that several checks and commands offer, so that each cost is worded once. No I/O."""

from __future__ import annotations

from typing import Final

from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Fix, decide

SET_CLOCK: Final = "timedatectl set-ntp true || chronyc makestep"
#: Discards this host's addresses, but keeps its options, peers and secret.
_START_OVER: Final = "weave reset --keep-config && weave relaunch"
_START_OVER_COST: Final = (
    "A reset discards the host's addresses and disconnects its containers, so remove them first"
)


def advise_on_starting_over(options: str = "", *, when: str = "To go ahead") -> Fix:
    """options: those of the relaunch, with a leading space."""
    return decide(_START_OVER_COST, _START_OVER + options, when=when)


def advise_on_rejoin(when: str = "To go ahead") -> Fix:
    cost = "Rejoining gives up the host's name or share of the range; containers may need new addresses"
    return decide(cost, "weave rejoin", when=when)


def advise_on_encryption() -> Fix:
    cost = "Encryption cuts off each other host until it runs 'weave relaunch --join TOKEN'"
    return decide(cost, "weave relaunch --encrypt && weave invite", when="On a host that the others reach")


def advise_on_admission() -> Fix:
    """For a host that another one refuses. Behind NAT, it does not know the address that the other sees."""
    when = "On that host, with the public address from which this host sends"
    return advise_on_encryption() + decide(
        "Or keep the traffic unencrypted", "weave connect ADDRESS", when=when
    )


def advise_on_new_address(ip: str) -> Fix:
    """For a missing host, while a router at this address is refused. That router may be a stranger's."""
    cost = "Or keep the traffic unencrypted, and admit any machine at that address, until it changes again"
    when = f"If you have checked on that host that its public address is {ip}"
    return advise_on_encryption() + decide(cost, f"weave connect {quote_argument(ip)}", when=when)


def advise_on_lost_host(removal: str) -> Fix:
    """removal: the command that takes over the host's addresses."""
    cost = "Removing a host gives its addresses to others, which duplicates them if it still runs"
    return decide(cost, removal, when="If it is permanently gone, on one host only")


def advise_on_clock(where: str) -> Fix:
    return decide("This can make the clock jump for all programs", SET_CLOCK, when=where)


def advise_on_fixed_mtu(mtu: int, where: str = "On all hosts") -> Fix:
    cost = "The MTU then no longer adapts, and only the plugin adjusts running containers"
    return decide(cost, f"WEAVE_MTU={mtu} weave relaunch", when=where)
