"""Stores `--without-dns` with a container's interface, so that every program that builds its record sees it.

The alias of `ethwe` says so, and lists the addresses from other attaches, which keep their names. The alias
of the host end has no room for this: 0.11.0 discards the bindings in an alias with an unknown word.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from weave_cli.base.errors import HostError, UsageError
from weave_cli.host.devices.bindings import select_bound
from weave_cli.host.netlink.links import Link, find_link, find_peer_link, list_addresses, set_link
from weave_cli.net.addresses import format_address, parse_any_address
from weave_cli.net.ipv6 import find_ipv4

_PREFIX: Final = "weave: without-dns"
#: The kernel's limit of 255 characters allows this many.
_MAX_EXCEPTIONS: Final = 14


def mark_named(guest: Link, added: Collection[int], *, wants_dns: bool) -> None:
    """Call this in the container's namespace before the addresses are added. Raises HostError."""
    exceptions = parse_guest_alias(guest.alias)
    if wants_dns and exceptions is None:
        return
    present = [cidr.address for cidr in list_addresses(guest)]
    named = select_named(present, exceptions)
    if wants_dns:
        named += (address for address in added if address not in named and find_ipv4(address) is None)
    set_link(guest, f"set the alias of {guest.name}", alias=format_guest_alias(named))


def list_named(port: str, addresses: Iterable[int]) -> list[int]:
    """Return those of the interface's addresses that get names. port: the host end.

    One that the container has added itself gets none, because it may move to another container unnoticed.
    """
    guest = None
    with suppress(HostError):
        if link := find_link(port):
            addresses = select_bound(link.alias, addresses)
            guest = find_peer_link(link)
    return select_named(addresses, parse_guest_alias(guest.alias) if guest else None)


def select_named(addresses: Iterable[int], exceptions: Collection[int] | None) -> list[int]:
    """An IPv6 address follows the IPv4 address from which it is derived."""
    return [each for each in addresses if exceptions is None or (find_ipv4(each) or each) in exceptions]


def format_guest_alias(exceptions: list[int]) -> str:
    listed = ["except", *map(format_address, exceptions[:_MAX_EXCEPTIONS])] if exceptions else []
    return " ".join([_PREFIX, *listed])


def parse_guest_alias(alias: str) -> list[int] | None:
    """Return the only addresses that get names; None if all do."""
    with suppress(UsageError):
        if alias.startswith(_PREFIX):
            return [parse_any_address(text) for text in alias.removeprefix(_PREFIX).split()[1:]]
    return None
