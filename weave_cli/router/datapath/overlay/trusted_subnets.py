"""`--trusted-subnets`: frames travel in clear where both hosts trust the network between them. No I/O.

Messages between routers are encrypted whenever there is a password.
"""

from __future__ import annotations


def choose_frame_key(session_key: bytes | None, *, we_trust: bool, peer_trusts: bool) -> bytes | None:
    """The key for frames of a connection; None if they travel in clear."""
    return None if we_trust and peer_trusts else session_key
