"""Connects to Docker on another host through the ssh program, as the docker command does.

`ssh HOST docker system dial-stdio` connects its input and output there with the engine's socket. So the
user's ssh configuration, keys and agent apply. ssh can ask for nothing, as it has no terminal.
"""

from __future__ import annotations

import errno
import shlex
import socket
import subprocess
import tempfile
import weakref
from contextlib import suppress
from typing import IO, Final
from urllib.parse import unquote, urlsplit

from weave_cli.engine.transport import read_head

#: Seconds that ssh has for connecting, and for logging in.
_CONNECT_S: Final = 30
_LOGIN_S: Final = 60.0
_END_S: Final = 3.0
_QUESTION: Final = b"HEAD /_ping HTTP/1.1\r\nHost: docker\r\n\r\n"


def connect_by_ssh(address: str) -> socket.socket:
    """A connection to the engine at ssh://[USER@]HOST[:PORT][/SOCKET]; it has answered once.

    Raises OSError with what ssh or docker there said, and ValueError for an invalid address.
    """
    command = ssh_command(address)
    here, there = socket.socketpair()
    with there, tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(
                command,
                stdin=there.fileno(),
                stdout=there.fileno(),
                stderr=errors,
                start_new_session=True,  # else Ctrl-C would end it while we still need it
            )
        except OSError as error:
            here.close()
            raise OSError(error.errno, f"cannot run ssh: {error.strerror}") from error
        weakref.finalize(here, _end, process)
        there.close()
        here.settimeout(_LOGIN_S)
        try:
            _expect_docker(here)
        except TimeoutError as error:
            here.close()
            raise TimeoutError(errno.ETIMEDOUT, "ssh did not connect in time") from error
        except ConnectionError as error:
            here.close()
            with suppress(subprocess.TimeoutExpired):
                process.wait(_END_S)  # it may not have said all
            reason = _last_line(errors) or f"ssh ended with status {process.returncode}"
            raise ConnectionError(errno.ECONNABORTED, reason) from error
        except BaseException:
            here.close()
            raise
    return here


def _expect_docker(opened: socket.socket) -> None:
    """Ask the engine for nothing much, so that a later error is not about ssh."""
    with suppress(BrokenPipeError):  # what ssh has said before is there to be read
        opened.sendall(_QUESTION)
    if not read_head(opened).startswith(b"HTTP/"):
        raise OSError(errno.EPROTO, "something else than Docker answers there")


def ssh_command(address: str) -> list[str]:
    """The command that connects with the engine. Raises ValueError."""
    parts = urlsplit(address)
    user, _, place = parts.netloc.rpartition("@")
    if ":" in user:
        raise ValueError("the address has a password, which ssh does not take from there; use a key")
    if parts.query or parts.fragment:
        raise ValueError("the address has more than user, host, port and path")
    # Not `parts.hostname`, which is in lower case: the user's configuration may know the name otherwise.
    host = place.rpartition(":")[0] if parts.port is not None else place.removesuffix(":")
    if not host:
        raise ValueError("the address has no host")
    path = unquote(parts.path)
    option = f"--host=unix://{shlex.quote(path)} " if path.strip("/") else ""
    return [
        "ssh",
        *(["-l", unquote(user)] if user else []),
        *(["-p", str(parts.port)] if parts.port is not None else []),
        f"-oConnectTimeout={_CONNECT_S}",
        "-T",
        "--",
        host.removeprefix("[").removesuffix("]"),
        f"docker {option}system dial-stdio",
    ]


def _end(process: subprocess.Popen[bytes]) -> None:
    """Nobody has its other end any more."""
    process.terminate()
    try:
        process.wait(_END_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _last_line(errors: IO[bytes]) -> str:
    errors.seek(0)
    lines = errors.read().decode(errors="replace").split("\n")
    return next((line.strip() for line in reversed(lines) if line.strip()), "")
