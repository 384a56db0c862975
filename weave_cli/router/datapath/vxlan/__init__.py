"""Overlay `vxlan`: the kernel carries the frames, with or without WireGuard.

A host has one VXLAN device per network, regardless of the number of peers:

    ip link add weave-vxlan type vxlan id 0x776576 dstport 6784 learning
    ip link set weave-vxlan master weave up
    bridge link set dev weave-vxlan isolated on

A peer at address HOST has three kinds of forwarding entries (planned in forwarding.py):

1. When the connection starts, one for the MAC address of the peer's own device, derived from its name.
   Heartbeats are sent to that address, so they take the same path as container frames:

       bridge fdb replace DEVICE_MAC dev weave-vxlan dst HOST self permanent

2. When the path is established (connection.py), one for broadcasts and frames to unknown addresses:

       bridge fdb append 00:00:00:00:00:00 dev weave-vxlan dst HOST self permanent

3. One for each of the peer's containers, which the kernel learns from their frames:

       CONTAINER_MAC dst HOST self

There are no routes or ARP entries: `bridge fdb show dev weave-vxlan` shows the whole state. While a path is
held, entries 2 and 3 are removed. Entries with `dst 0.0.0.0` belong to no peer: they drop link-local frames.
See docs/protocol/overlay.md#vxlan.
"""
