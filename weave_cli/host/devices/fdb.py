"""Forwarding entries of VXLAN devices and bridges, as `bridge fdb` shows, changes and monitors them.

    bridge fdb append MAC dev weave-vxlan dst HOST self permanent     reconcile_fdb, extend_fdb
    bridge fdb append MAC dev weave-vxlan dst 0.0.0.0 self permanent  block_link_local
    bridge fdb del MAC dev weave-vxlan dst HOST self                  forget_learned
    bridge fdb replace MAC dev weave-tap master extern_learn          TapEntries
    bridge fdb add MAC dev weave-vxlan master permanent               restore_fdb
    bridge monitor fdb                                                read_removed, read_depleted

A device may have learned tens of thousands of entries, which is too many for pyroute2.
"""

from __future__ import annotations

import errno
import itertools
import logging
import socket
from collections.abc import Collection, Iterable, Mapping
from contextlib import AbstractContextManager, suppress
from typing import Final, Literal, NamedTuple

from weave_cli.base.constants import VXLAN_DEVICE
from weave_cli.host.netlink.endpoint_requests import PortOption, set_port
from weave_cli.host.netlink.ip_sockets import pack_ip, unpack_ip
from weave_cli.host.netlink.links import Link, find_link, get_link, kernel_error, kernel_errors, pack_mac
from weave_cli.host.netlink.netlink_socket import (
    APPEND,
    CREATE,
    DELNEIGH,
    EXCLUSIVE,
    GETNEIGH,
    HEADER,
    LINK,
    MAX_DATAGRAM_SIZE,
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
from weave_cli.net.networks import AUTOMATIC, VXLAN6_PREFIX
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding

log = logging.getLogger(__name__)

# From linux/neighbour.h and rtnetlink.h.
NDA_DST = 1
NDA_LLADDR = 2
NDA_CACHEINFO = 3
_NDA_IFINDEX = 8
NDA_MASTER = 9
_NTF_SELF = 0x02
_NTF_MASTER = 0x04
_NTF_EXT_LEARNED = 0x10
NUD_REACHABLE = 0x02
_NUD_NOARP = 0x40
_NUD_PERMANENT = 0x80
_RTNLGRP_NEIGH: Final = 3

#: How many learned entries to evict when a device's table is full, and how often to try.
_EVICTION_COUNT: Final = 1024
_MAX_TRIES: Final = 3
#: Messages per send. Even if all of them fail, the errors fit into the socket buffer.
_BATCH: Final = 100
#: Spanning tree (00) is not blocked, so that switches can detect loops.
_LINK_LOCAL_MACS: Final = tuple(f"01:80:c2:00:00:{last:02x}" for last in range(1, 16))


class PresentEntry(NamedTuple):
    """An entry in the kernel. Entries that are not ours were learned from a frame's source address."""

    entry: FdbEntry
    is_ours: bool
    idle: int = 0
    """Clock ticks since the entry was last used."""


class FdbChange(NamedTuple):
    """One request to the kernel."""

    verb: Literal["append", "replace", "del"]
    entry: FdbEntry


class RemovedEntry(NamedTuple):
    """A MAC address that the bridge with index `bridge` no longer has on `port`."""

    bridge: int
    port: int
    mac: bytes


def reconcile_fdb(wanted: Forwarding, device: str) -> None:
    """Make the device's entries match `wanted`.

    Removes leftovers of an earlier run, and entries learned from hosts that the device no longer serves. The
    bridge's entries for the device are then flushed, because those frames now need another path. Raises
    HostError.
    """
    link = get_link(device)
    index = link.index
    present = _read_entries(link.index)
    if wanted.entries and not any(item.is_ours for item in present):
        block_link_local(link)  # another program may have flushed the table
    changes = plan_changes(present, wanted)
    for change in changes:
        if change.verb == "del":
            _remove(index, _NTF_SELF, pack_mac(change.entry.mac), change.entry.address)
        else:
            _add(index, change)
    if any(change.verb == "del" for change in changes):
        with kernel_errors(f"flush the bridge's entries for {device}"):
            set_port(index, {PortOption.FLUSH: True})


def extend_fdb(entries: frozenset[FdbEntry], device: str) -> None:
    """Add entries without reading the existing ones. Raises HostError."""
    index = get_link(device).index
    for change in plan_changes((), Forwarding(entries)):
        _add(index, change)


def restore_fdb(entries: frozenset[FdbEntry], device: str) -> bool:
    """Add the permanent entries that a bridge or a VXLAN device lacks, and return whether there were any.

    `entries` are those that lead to other hosts. None is removed, and a missing device is ignored. Raises
    HostError.
    """
    link = find_link(device)
    if link is None:
        return False
    if link.kind == "bridge":
        return _restore_own_entry(link, _NTF_SELF)
    lacked_entries = _restore_vxlan_entries(entries, link)
    lacked_own_entry = bool(link.master) and _restore_own_entry(link, _NTF_MASTER)
    return lacked_entries or lacked_own_entry


def _restore_vxlan_entries(entries: frozenset[FdbEntry], device: Link) -> bool:
    with kernel_errors("read the forwarding entries"):
        rows = [row for _, state, row in map(_decode, dump_entries(device.index)) if state & _NUD_PERMANENT]
    unblocked = set(_LINK_LOCAL_MACS) - {row[NDA_LLADDR].hex(":") for row in rows}
    if unblocked:
        block_link_local(device)
    if missing := entries - {decode_entry(row) for row in rows if has_destination(row)}:
        extend_fdb(missing, device.name)
    return bool(unblocked or missing)


def _restore_own_entry(device: Link, flags: int) -> bool:
    """Without the entry for its own MAC address, a device loses its frames, such as heartbeats."""
    with kernel_errors(f"add the bridge's entry for {device.name}"), suppress(FileExistsError):
        request(
            NEWNEIGH, _encode(device.index, _NUD_PERMANENT, flags, pack_mac(device.mac)), CREATE | EXCLUSIVE
        )
        return True
    return False


def block_link_local(device: Link) -> None:
    """Make a VXLAN device drop link-local frames, with entries that have no destination. Raises HostError.

    Unlike a `tc` filter, this costs other frames nothing.
    """
    unspecified = "::" if device.name.startswith((AUTOMATIC.vxlan6, VXLAN6_PREFIX)) else "0.0.0.0"
    for mac in _LINK_LOCAL_MACS:
        _add(device.index, FdbChange("append", FdbEntry(mac, unspecified)))


def plan_changes(present: Iterable[PresentEntry], wanted: Forwarding) -> list[FdbChange]:
    """Return the changes that turn `present` into `wanted`, removals first."""
    items = list(present)
    ours = {item.entry for item in items if item.is_ours}
    learned = {item.entry for item in items if not item.is_ours and item.entry.mac not in wanted.heard}
    stale = (ours - wanted.entries) | {entry for entry in learned if entry.address not in wanted.carried}
    missing = wanted.entries - ours
    replaced = {entry.mac for entry in missing if not _is_multi_destination(entry)}
    return [
        *(FdbChange("del", entry) for entry in sorted(stale) if entry.mac not in replaced),
        *(
            FdbChange("append" if _is_multi_destination(entry) else "replace", entry)
            for entry in sorted(missing)
        ),
    ]


def _is_multi_destination(entry: FdbEntry) -> bool:
    """Whether the MAC address may have several destinations: the all-zeros address or a group address."""
    return entry.mac == FLOOD_MAC or bool(int(entry.mac[:2], 16) & 1)


def read_fdb(device: str = VXLAN_DEVICE) -> list[PresentEntry]:
    """Return the device's entries in the kernel."""
    return _read_entries(get_link(device).index)


def forget_hosts(addresses: Collection[str], device: str) -> None:
    """Remove the entries that the device and its bridge learned for MAC addresses on these hosts.

    Raises HostError or OSError.
    """
    learned = (item.entry for item in read_fdb(device) if not item.is_ours)
    macs = [pack_mac(entry.mac) for entry in learned if entry.address in addresses]
    forget_learned(macs, addresses, device)


def forget_learned(macs: Collection[bytes], addresses: Collection[str], device: str) -> None:
    """Remove the entries for these MAC addresses that point to one of these IP addresses.

    The table is not dumped, because every host in a large mesh does this for every container that exits. A
    missing device is ignored. Raises HostError.
    """
    if link := find_link(device):
        for mac, address in itertools.product(macs, addresses):
            if _remove(link.index, _NTF_SELF, mac, address):
                # The device may have relearned the address from another host by now; the kernel does not say.
                # In that case the bridge floods frames for it until it sends one.
                _remove(link.index, _NTF_MASTER, mac)


def dump_entries(index: int) -> list[bytes]:
    """Return the undecoded entries of a device, and those of its bridge for it. Raises OSError."""
    # A dump of entries selects its device with an ifinfomsg, as a request for links does.
    return list_objects(GETNEIGH, LINK.pack(socket.AF_BRIDGE, 0, index, 0, 0))


def has_destination(attributes: Mapping[int, bytes]) -> bool:
    """Whether an entry leads to a host, unlike the bridge's entries and those of `block_link_local`."""
    return any(attributes.get(NDA_DST, b""))


def decode_entry(attributes: Mapping[int, bytes]) -> FdbEntry:
    address = unpack_ip(attributes[NDA_DST], read_number(attributes.get(_NDA_IFINDEX)))
    return FdbEntry(attributes[NDA_LLADDR].hex(":"), address)


def _read_entries(index: int) -> list[PresentEntry]:
    with kernel_errors("read the forwarding entries"):
        bodies = dump_entries(index)
    return [
        PresentEntry(
            decode_entry(attributes),
            is_ours=bool(state & (_NUD_NOARP | _NUD_PERMANENT)),
            idle=read_number(attributes.get(NDA_CACHEINFO, b"")[4:]),
        )
        for device, state, attributes in map(_decode, bodies)
        if device == index and has_destination(attributes)
    ]


def _remove(index: int, flags: int, mac: bytes, address: str = "") -> bool:
    """Remove an entry from the device or its bridge, depending on `flags`. Returns False if there is none."""
    with kernel_errors(f"remove the forwarding entry for {mac.hex(':')}"), suppress(FileNotFoundError):
        request(DELNEIGH, _encode(index, 0, flags, mac, address))
        return True
    return False


def _add(index: int, change: FdbChange) -> None:
    """Add an entry. If the table is full, evict the learned entries that have been idle longest."""
    mac, address = change.entry
    with kernel_errors(f"add forwarding entry {mac} at {address}"):
        body = _encode(index, _NUD_NOARP | _NUD_PERMANENT, _NTF_SELF, pack_mac(mac), address)
        for tries_left in reversed(range(_MAX_TRIES)):
            try:
                request(NEWNEIGH, body, CREATE | (APPEND if change.verb == "append" else REPLACE))
                return
            except OSError as error:
                if error.errno != errno.ENOSPC or not tries_left:
                    raise
                _evict(index, _read_entries(index))


def _evict(index: int, present: Iterable[PresentEntry]) -> None:
    learned = sorted((item for item in present if not item.is_ours), key=lambda item: item.idle, reverse=True)
    log.warning(
        "the forwarding table of a VXLAN device is full (%d learned MAC addresses); evicting some for a new "
        "host. A container on the network may be forging MAC addresses.",
        len(learned),
    )
    for item in learned[:_EVICTION_COUNT]:
        _remove(index, _NTF_SELF, pack_mac(item.entry.mac), item.entry.address)


class TapEntries:
    """The bridge's entries for MAC addresses reached through a TAP device, in the creator's namespace.

    They are marked as externally learned: they do not expire, and the bridge replaces one as soon as a frame
    from that address arrives on another port. So a container that moves is reachable immediately. Changing a
    thousand entries takes milliseconds, so it is safe in an event loop.
    """

    def __init__(self, index: int) -> None:
        """Open a netlink socket for the TAP device with this interface index."""
        self._index = index
        self._socket = open_socket()
        self._socket.setblocking(False)

    def put(self, macs: Iterable[bytes]) -> None:
        """Add entries, replacing those on other ports. Raises HostError."""
        self._change(macs, NEWNEIGH, CREATE | REPLACE, ignored_errno=0)

    def drop(self, macs: Iterable[bytes]) -> None:
        """Remove entries, except those that have moved to another port. Raises HostError."""
        self._change(macs, DELNEIGH, 0, ignored_errno=errno.ENOENT)

    def close(self) -> None:
        self._socket.close()

    def _change(self, macs: Iterable[bytes], kind: int, flags: int, *, ignored_errno: int) -> None:
        bodies = [_encode(self._index, NUD_REACHABLE, _NTF_MASTER | _NTF_EXT_LEARNED, mac) for mac in macs]
        for start in range(0, len(bodies), _BATCH):
            self._socket.send(
                b"".join(encode_request(kind, body, flags) for body in bodies[start : start + _BATCH])
            )
            # The kernel has processed all requests when `send` returns, and responds only to failed ones.
            codes = set()
            with suppress(BlockingIOError):
                while True:
                    codes.add(-read_number(self._socket.recv(MAX_DATAGRAM_SIZE)[HEADER.size :]))
            if errors := codes - {ignored_errno}:
                raise kernel_error("change the bridge's entries for its TAP port", min(errors))


def open_fdb_events() -> AbstractContextManager[socket.socket]:
    """Open a socket whose datagrams `read_removed` and `read_depleted` parse. Raises OSError."""
    return open_events(_RTNLGRP_NEIGH)


def read_removed(datagram: bytes) -> list[RemovedEntry]:
    """Return the learned entries that bridges removed. A port loses all of them when its container exits."""
    return [
        RemovedEntry(read_number(attributes[NDA_MASTER]), port, attributes[NDA_LLADDR])
        for port, state, attributes in _decode_removals(datagram)
        if not state & _NUD_PERMANENT and NDA_MASTER in attributes and NDA_LLADDR in attributes
    ]


def read_depleted(datagram: bytes) -> set[int]:
    """Return the indices of the devices that have lost a permanent entry."""
    return {index for index, state, _ in _decode_removals(datagram) if state & _NUD_PERMANENT}


def _decode_removals(datagram: bytes) -> list[tuple[int, int, dict[int, bytes]]]:
    messages = split_messages(datagram)
    return [_decode(body) for kind, _, body in messages if kind == DELNEIGH and body[0] == socket.AF_BRIDGE]


def _encode(index: int, state: int, flags: int, mac: bytes, address: str = "") -> bytes:
    values: dict[int, bytes | int] = {NDA_LLADDR: mac}
    if address:
        values[NDA_DST] = pack_ip(address)
    if device := address.partition("%")[2]:
        values[_NDA_IFINDEX] = socket.if_nametoindex(device)
    return NEIGHBOUR.pack(socket.AF_BRIDGE, index, state, flags, 0) + encode_attributes(values)


def _decode(body: bytes) -> tuple[int, int, dict[int, bytes]]:
    """Return the device index, state and attributes."""
    _, index, state, _, _ = NEIGHBOUR.unpack_from(body)
    return index, state, read_attributes(body[NEIGHBOUR.size :])
