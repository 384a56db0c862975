"""Impersonates peers without knowing the password. Runs inside a lab host.

    python -m tests.lab.mesh_claims ADDRESS NAME     40 concurrent handshakes with protocol version 1

Exits after a few seconds.
"""

from __future__ import annotations

import os
import socket
import sys
import time
from contextlib import suppress
from typing import Final

from weave_cli.base.names import MESH_PORT, parse_peer_name
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES
from weave_cli.router.wire.intro import PROTOCOL_MAGIC, Features
from weave_cli.router.wire.session_keys import KEY_SIZE, Secret

NICKNAME: Final = "liar"
_CLAIMS: Final = 40
_WAIT_S: Final = 5.0
_HELD_S: Final = 3.0


def main(address: str, name: str) -> None:
    opened = []
    for number in range(_CLAIMS):
        # Half use a real peer's name and half unknown names: enough to exhaust a small --conn-limit.
        peer = parse_peer_name(name if number % 2 else f"02:00:00:00:00:{number:02x}")
        features = Features(name=peer, nickname=NICKNAME, uid=number + 1, conn_id=number)
        secret = Secret(b"a guess", os.urandom(KEY_SIZE))
        claim = socket.create_connection((address, MESH_PORT), timeout=_WAIT_S)
        claim.sendall(PROTOCOL_MAGIC + b"\1\1" + features.encode_version_1(secret.public_key))
        opened.append(claim)
    for claim in opened[::4]:
        with suppress(OSError):
            claim.sendall(encode_stream((BYTES, os.urandom(40))))
    # The others stay open for a while, as if they were about to authenticate.
    time.sleep(_HELD_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
