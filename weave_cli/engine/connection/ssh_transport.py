"""Connects to Docker on another host through the ssh program, as the docker command does.

`ssh HOST docker system dial-stdio` connects its stdin and stdout to the remote engine's socket, so the
user's ssh configuration, keys and agent apply. ssh has no terminal and cannot prompt.
"""

from __future__ import annotations

import errno
import shlex
import socket
import subprocess
import tempfile
import weakref
from contextlib import ExitStack, suppress
from typing import IO, Final
from urllib.parse import unquote, urlsplit

from weave_cli.base.host_port import host_of
from weave_cli.engine.connection.response_head import read_head

_CONNECT_TIMEOUT_S: Final = 30
_LOGIN_TIMEOUT_S: Final = 60.0
_EXIT_TIMEOUT_S: Final = 3.0
_PING: Final = b"HEAD /_ping HTTP/1.1\r\nHost: docker\r\n\r\n"


def connect_by_ssh(address: str) -> socket.socket:
    """Connect to the engine at ssh://[USER@]HOST[:PORT][/SOCKET], and check that it responds.

    Raises OSError with the error output of ssh or the remote docker, and ValueError for an invalid address.
    """
    command = ssh_command(address)
    local, remote = socket.socketpair()
    with remote, tempfile.TemporaryFile() as stderr, ExitStack() as on_error:
        on_error.callback(local.close)
        try:
            process = subprocess.Popen(
                command,
                stdin=remote.fileno(),
                stdout=remote.fileno(),
                stderr=stderr,
                start_new_session=True,  # otherwise Ctrl-C would kill ssh while it is still needed
            )
        except OSError as error:
            raise OSError(error.errno, f"cannot run ssh: {error.strerror}") from error
        weakref.finalize(local, _terminate, process)
        remote.close()
        local.settimeout(_LOGIN_TIMEOUT_S)
        try:
            _ping_docker(local)
        except TimeoutError as error:
            raise TimeoutError(errno.ETIMEDOUT, "ssh did not connect in time") from error
        except ConnectionError as error:
            local.close()
            with suppress(subprocess.TimeoutExpired):
                process.wait(_EXIT_TIMEOUT_S)  # its error output may be incomplete
            reason = _last_line(stderr) or f"ssh exited with status {process.returncode}"
            raise ConnectionError(errno.ECONNABORTED, reason) from error
        on_error.pop_all()
    return local


def _ping_docker(sock: socket.socket) -> None:
    """Ping the engine, so that ssh errors surface here and not in a later request."""
    with suppress(BrokenPipeError):  # earlier output of ssh can still be read
        sock.sendall(_PING)
    if not read_head(sock).startswith(b"HTTP/"):
        raise OSError(errno.EPROTO, "the response is not from Docker")


def ssh_command(address: str) -> list[str]:
    """Return the command that connects to the engine. Raises ValueError."""
    parts = urlsplit(address)
    user, _, authority = parts.netloc.rpartition("@")
    if ":" in user:
        raise ValueError("passwords in ssh addresses are not supported; use a key")
    if parts.query or parts.fragment:
        raise ValueError("the address must not have a query or fragment")
    # Not `parts.hostname`, which is lowercased: `Host` patterns in the ssh configuration are case-sensitive.
    host = host_of(authority)
    if not host:
        raise ValueError("the address has no host")
    path = unquote(parts.path)
    option = f"--host=unix://{shlex.quote(path)} " if path.strip("/") else ""
    return [
        "ssh",
        *(["-l", unquote(user)] if user else []),
        *(["-p", str(parts.port)] if parts.port is not None else []),
        f"-oConnectTimeout={_CONNECT_TIMEOUT_S}",
        "-T",
        "--",
        host,
        f"docker {option}system dial-stdio",
    ]


def _terminate(process: subprocess.Popen[bytes]) -> None:
    """Stop ssh once its socket is no longer referenced."""
    process.terminate()
    try:
        process.wait(_EXIT_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _last_line(stderr: IO[bytes]) -> str:
    stderr.seek(0)
    lines = stderr.read().decode(errors="replace").split("\n")
    return next((line.strip() for line in reversed(lines) if line.strip()), "")
