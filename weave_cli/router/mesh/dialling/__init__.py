"""Decides which addresses to dial, and when (docs/protocol/mesh.md#dialing). No I/O.

    connection_maker.py   gathers the addresses: those that other peers report, and those of the next two
    direct_targets.py     the peers that the user specified
    candidates.py         guesses for hosts behind NAT and for absent members
    schedule.py           when each address is due, given the results of earlier attempts
    pace.py               how many attempts run at once

The I/O is in router/peers: configured_peers.py resolves and stores the user's peers, peer_finder.py supplies
the guesses, transport.py makes the attempts, and redialer.py asks for one beside a silent connection.
"""
