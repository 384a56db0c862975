"""Interfaces and addresses of containers, read from the host's network namespace.

That takes no right to enter theirs. For a veth pair the kernel tells in which namespace the other end is, by
a number that is valid in ours, and it lists the addresses there (Linux 5.0 and later).
"""

from __future__ import annotations

import socket
from contextlib import suppress
from dataclasses import dataclass

from weave_cli.base.errors import HostError
from weave_cli.host.netlink.messages import dump_addresses, dump_links, find_link
from weave_cli.net.addresses import Cidr


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerLink:
    """A veth pair into another namespace."""

    index: int
    """Of the end on the host. The kernel gives no number twice before it has given out all."""
    namespace: int
    inner_index: int
    """Of the end in the namespace."""


def list_container_links() -> list[ContainerLink]:
    """The latest first. Raises OSError."""
    return [
        ContainerLink(index=link.index, namespace=link.namespace, inner_index=link.peer)
        for link in reversed(dump_links())
        if link.peer and link.namespace is not None
    ]


def read_container_addresses(namespace: int) -> dict[int, list[Cidr]]:
    """All addresses in a namespace, by the index of the interface there. Raises OSError."""
    return dump_addresses(namespace, with_ipv6=True)


def read_addresses_behind(device: str) -> list[Cidr]:
    """Those of the other end of a veth pair; none if the kernel does not tell."""
    with suppress(HostError, OSError):
        if (link := find_link(device)) and link.namespace is not None:
            return read_container_addresses(link.namespace).get(link.peer, [])
    return []


def map_container_addresses() -> dict[int, list[int]]:
    """For each address of a container, the host's ends of the links that lead to it. Raises OSError."""
    found: dict[int, list[int]] = {}
    inner: dict[int, dict[int, list[Cidr]]] = {}
    for link in list_container_links():
        if link.namespace not in inner:
            inner[link.namespace] = read_container_addresses(link.namespace)
        for cidr in inner[link.namespace].get(link.inner_index, ()):
            found.setdefault(cidr.address, []).append(link.index)
    return found


def is_index_present(index: int) -> bool:
    """Does this host have an interface with that index? Takes a microsecond or two."""
    try:
        socket.if_indextoname(index)
    except OSError:
        return False
    return True
