"""Unix sockets in directories of root, where no other user can listen in our name."""

from __future__ import annotations

import os
import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

_CREDENTIALS: Final = struct.Struct("3i")  # pid, uid, gid


def has_listener(path: str | Path) -> bool:
    """False for a missing or stale socket. Raises OSError if that cannot be determined."""
    with suppress(ConnectionRefusedError, FileNotFoundError), socket.socket(socket.AF_UNIX) as client:
        client.settimeout(1.0)
        client.connect(str(path))
        return True
    return False


def bind_unix_socket(path: str | Path, *, mode: int) -> socket.socket:
    """Bind a socket, replacing one without listener; creates its directory. Raises OSError if in use."""
    place = str(path)
    Path(place).parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    if has_listener(place):
        raise FileExistsError(None, "another program listens there")
    Path(place).unlink(missing_ok=True)
    opened = socket.socket(socket.AF_UNIX)
    try:
        # The file inherits this mode, less the umask, so it is never open to others.
        os.fchmod(opened.fileno(), mode)
        opened.bind(place)
        os.chmod(place, mode)
    except OSError:
        opened.close()
        raise
    return opened


def is_served_by_root(opened: socket.socket) -> bool:
    """Whether the other end of a connection belongs to root."""
    credentials = opened.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    return bool(_CREDENTIALS.unpack(credentials)[1] == 0)
