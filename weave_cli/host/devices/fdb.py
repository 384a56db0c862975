"""Forwarding entries of VXLAN devices and bridges, as `bridge fdb` shows, changes and monitors them.

    bridge fdb append MAC dev weave-vxlan dst HOST self permanent     reconcile_fdb, extend_fdb
    bridge fdb del MAC dev weave-vxlan dst HOST self                  forget_learned
    bridge fdb replace MAC dev weave-tap master extern_learn          TapEntries
    bridge monitor fdb                                                read_removed

A device may have learned tens of thousands, so pyroute2 is not used.
"""

from __future__ import annotations

import errno
import itertools
import logging
import socket
from collections.abc import Collection, Iterable
from contextlib import AbstractContextManager, suppress
from typing import Final, Literal, NamedTuple

from weave_cli.base.names import VXLAN_DEVICE
from weave_cli.host.netlink.ip_sockets import pack_ip, unpack_ip
from weave_cli.host.netlink.messages import changing, explained, find_link, get_link, pack_mac, refusal
from weave_cli.host.netlink.netlink_socket import (
    APPEND,
    CREATE,
    DELNEIGH,
    GETNEIGH,
    HEADER,
    LARGEST_DATAGRAM,
    LINK,
    NEIGHBOUR,
    NEWNEIGH,
    REPLACE,
    encode_attributes,
    encode_request,
    list_objects,
    open_events,
    open_socket,
    read_attributes,
    read_number,
    request,
    split_messages,
)
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding

log = logging.getLogger(__name__)

# From linux/neighbour.h and rtnetlink.h.
NDA_DST, NDA_LLADDR, _NDA_CACHEINFO, _NDA_IFINDEX, _NDA_MASTER = 1, 2, 3, 8, 9
_NTF_SELF, _NTF_MASTER, _NTF_EXT_LEARNED = 0x02, 0x04, 0x10
_NUD_REACHABLE, _NUD_NOARP, _NUD_PERMANENT = 0x02, 0x40, 0x80
_RTNLGRP_NEIGH: Final = 3

#: How many learned entries go when the device has as many as it may have, and how often that is tried.
_ROOM: Final = 1024
_MAX_TRIES: Final = 3
#: Messages per send; even if all fail, the errors fit into the socket's buffer.
_BATCH: Final = 100


class PresentEntry(NamedTuple):
    """An entry of the kernel's; one that is not ours was learned from a frame's source."""

    entry: FdbEntry
    is_ours: bool
    idle: int = 0
    """Ticks since a frame was sent there."""


class FdbChange(NamedTuple):
    """One request to the kernel."""

    verb: Literal["append", "replace", "del"]
    entry: FdbEntry


class RemovedEntry(NamedTuple):
    """The bridge with index `bridge` no longer has the MAC address behind that port."""

    bridge: int
    port: int
    mac: bytes


def reconcile_fdb(wanted: Forwarding, device: str) -> None:
    """Bring the device's entries to the ones wanted.

    Leftovers of an earlier run go, and so does whatever was learned about hosts to which the device does not
    carry (any more); the bridge then forgets what it learned through the device, lest it sends frames there
    that have to go another way now. Raises HostError.
    """
    index = get_link(device).index
    changes = plan_changes(_read_entries(index), wanted)
    for change in changes:
        if change.verb == "del":
            _remove(index, _NTF_SELF, pack_mac(change.entry.mac), change.entry.address)
        else:
            _add(index, change)
    if any(change.verb == "del" for change in changes):
        with changing(f"make the bridge forget what it learned through {device}") as netlink:
            netlink.brport("set", index=index, flush=True)


def extend_fdb(entries: frozenset[FdbEntry], device: str) -> None:
    """Add entries without reading those that are there. Raises HostError."""
    index = get_link(device).index
    for change in plan_changes((), Forwarding(entries)):
        _add(index, change)


def plan_changes(present: Iterable[PresentEntry], wanted: Forwarding) -> list[FdbChange]:
    """The changes from what is present to what is wanted, removals first; none when all is well."""
    listed = list(present)
    ours = {one.entry for one in listed if one.is_ours}
    learned = {one.entry for one in listed if not one.is_ours and one.entry.mac not in wanted.heard}
    stale = (ours - wanted.entries) | {one for one in learned if one.address not in wanted.carried}
    missing = wanted.entries - ours
    replaced = {entry.mac for entry in missing if not _may_lead_to_many(entry)}
    return [
        *(FdbChange("del", entry) for entry in sorted(stale) if entry.mac not in replaced),
        *(FdbChange("append" if _may_lead_to_many(entry) else "replace", entry) for entry in sorted(missing)),
    ]


def _may_lead_to_many(entry: FdbEntry) -> bool:
    """The all-zeros address and group addresses."""
    return entry.mac == FLOOD_MAC or bool(int(entry.mac[:2], 16) & 1)


def read_fdb(device: str = VXLAN_DEVICE) -> list[PresentEntry]:
    """The device's entries as the kernel has them."""
    return _read_entries(get_link(device).index)


def forget_hosts(addresses: Collection[str], device: str) -> None:
    """Remove what the device and its bridge learned about MAC addresses behind these hosts.

    Raises HostError or OSError.
    """
    learned = (one.entry for one in read_fdb(device) if not one.is_ours)
    macs = [pack_mac(entry.mac) for entry in learned if entry.address in addresses]
    forget_learned(macs, addresses, device)


def forget_learned(macs: Collection[bytes], addresses: Collection[str], device: str) -> None:
    """Remove these MAC addresses if the device reaches them at one of these IP addresses.

    Nothing is listed, as each host of a large mesh hears of all containers that end. Raises HostError; a
    device that is gone is no error.
    """
    if link := find_link(device):
        for mac, address in itertools.product(macs, addresses):
            if _remove(link.index, _NTF_SELF, mac, address):
                # The kernel does not say whether the device reaches it elsewhere by now. Then the bridge
                # floods frames to it, until it sends one.
                _remove(link.index, _NTF_MASTER, mac)


def _read_entries(index: int) -> list[PresentEntry]:
    with explained("read the forwarding entries"):
        # The device is named as one of links, also in a request for entries.
        bodies = list_objects(GETNEIGH, LINK.pack(socket.AF_BRIDGE, 0, index, 0, 0))
    return [
        PresentEntry(
            FdbEntry(
                found[NDA_LLADDR].hex(":"), unpack_ip(found[NDA_DST], read_number(found.get(_NDA_IFINDEX)))
            ),
            is_ours=bool(state & (_NUD_NOARP | _NUD_PERMANENT)),
            idle=read_number(found.get(_NDA_CACHEINFO, b"")[4:]),
        )
        for device, state, found in map(_decode, bodies)
        # Entries without a destination are the bridge's own about its port.
        if device == index and NDA_DST in found
    ]


def _remove(index: int, flags: int, mac: bytes, address: str = "") -> bool:
    """From a device or its bridge, as the flags say; False if it is unknown there, or has expired."""
    with explained(f"forget where {mac.hex(':')} is"), suppress(FileNotFoundError):
        request(DELNEIGH, _encode(index, 0, flags, mac, address))
        return True
    return False


def _add(index: int, change: FdbChange) -> None:
    """If the device has as many entries as it may have, the learned ones that are idle for longest go."""
    mac, address = change.entry
    with explained(f"add forwarding entry {mac} at {address}"):
        body = _encode(index, _NUD_NOARP | _NUD_PERMANENT, _NTF_SELF, pack_mac(mac), address)
        for tries_left in reversed(range(_MAX_TRIES)):
            try:
                request(NEWNEIGH, body, CREATE | (APPEND if change.verb == "append" else REPLACE))
                return
            except OSError as error:
                if error.errno != errno.ENOSPC or not tries_left:
                    raise
                _make_room(index, _read_entries(index))


def _make_room(index: int, present: Iterable[PresentEntry]) -> None:
    learned = sorted((one for one in present if not one.is_ours), key=lambda one: one.idle, reverse=True)
    log.warning(
        "a VXLAN device has learned %d MAC addresses, which is all it can: removing some for a new host. "
        "A container on the network may be forging them.",
        len(learned),
    )
    for one in learned[:_ROOM]:
        _remove(index, _NTF_SELF, pack_mac(one.entry.mac), one.entry.address)


class TapEntries:
    """The bridge's entries for MAC addresses behind a TAP device, in the creator's namespace.

    They are marked as learned externally: they do not expire, and the bridge replaces one as soon as a frame
    from that address arrives at another port. So a container that moves is reachable at once. A thousand
    take milliseconds, so an event loop may change them.
    """

    def __init__(self, index: int) -> None:
        """index: of the TAP device."""
        self._index = index
        self._socket = open_socket()
        self._socket.setblocking(False)

    def put(self, macs: Iterable[bytes]) -> None:
        """Add entries for MAC addresses, also if another port has them; raises HostError."""
        self._change(macs, NEWNEIGH, CREATE | REPLACE, harmless=0)

    def drop(self, macs: Iterable[bytes]) -> None:
        """Remove entries, except those that another port has taken over; raises HostError."""
        self._change(macs, DELNEIGH, 0, harmless=errno.ENOENT)

    def close(self) -> None:
        self._socket.close()

    def _change(self, macs: Iterable[bytes], kind: int, flags: int, *, harmless: int) -> None:
        bodies = [_encode(self._index, _NUD_REACHABLE, _NTF_MASTER | _NTF_EXT_LEARNED, mac) for mac in macs]
        for at in range(0, len(bodies), _BATCH):
            self._socket.send(b"".join(encode_request(kind, one, flags) for one in bodies[at : at + _BATCH]))
            # The kernel has handled all when `send` returns, and answers only those that it refused.
            codes = set()
            with suppress(BlockingIOError):
                while True:
                    codes.add(-read_number(self._socket.recv(LARGEST_DATAGRAM)[HEADER.size :]))
            if refused := codes - {harmless}:
                raise refusal("change the bridge's entries of its TAP port", min(refused))


def open_fdb_events() -> AbstractContextManager[socket.socket]:
    """A socket for `read_removed`. Raises OSError."""
    return open_events(_RTNLGRP_NEIGH)


def read_removed(datagram: bytes) -> list[RemovedEntry]:
    """The learned entries that bridges removed: all of a port when its container ends, in whatever way."""
    messages = split_messages(datagram)
    bodies = (body for kind, _, body in messages if kind == DELNEIGH and body[0] == socket.AF_BRIDGE)
    return [
        RemovedEntry(read_number(found[_NDA_MASTER]), port, found[NDA_LLADDR])
        for port, state, found in map(_decode, bodies)
        if not state & _NUD_PERMANENT and _NDA_MASTER in found and NDA_LLADDR in found
    ]


def _encode(index: int, state: int, flags: int, mac: bytes, address: str = "") -> bytes:
    values: dict[int, bytes | int] = {NDA_LLADDR: mac}
    if address:
        values[NDA_DST] = pack_ip(address)
    if device := address.partition("%")[2]:
        values[_NDA_IFINDEX] = socket.if_nametoindex(device)
    return NEIGHBOUR.pack(socket.AF_BRIDGE, index, state, flags, 0) + encode_attributes(values)


def _decode(body: bytes) -> tuple[int, int, dict[int, bytes]]:
    """Device, state and attributes."""
    _, index, state, _, _ = NEIGHBOUR.unpack_from(body)
    return index, state, read_attributes(body[NEIGHBOUR.size :])
