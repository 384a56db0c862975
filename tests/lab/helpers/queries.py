"""Reads from a host's engine and router without starting a process, for checks that tests repeat often.

`docker inspect` takes ten times the CPU time of such a request, and `docker exec` thirty times.
"""

from __future__ import annotations

import json
import socket
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Any, Final

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import CommandError

_TIMEOUT_S: Final = 30


def ask_router(host: LabHost, path: str) -> Any:
    """Return the router's JSON document at this path. Raises CommandError."""
    return _get(host, "/run/weave/router.sock", path)


def find_pid(host: LabHost, container: str) -> int:
    """Return the ID, on the host, of a running container's process. Raises CommandError."""
    pid: int = _get(host, "/run/docker.sock", f"/containers/{container}/json")["State"]["Pid"]
    if not pid:
        raise CommandError(f"{container} on {host.name} is not running")
    return pid


def enter(host: LabHost, container: str) -> str:
    """Return the prefix that runs a container's program with its files and network. Raises CommandError."""
    return f"nsenter --target {find_pid(host, container)} --mount --net --uts"


def _get(host: LabHost, socket_path: str, path: str) -> Any:
    try:
        with closing(HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(_TIMEOUT_S)
            connection.sock.connect(str(host.outside(socket_path)))
            connection.request("GET", path, headers={"Accept": "application/json"})
            with connection.getresponse() as response:
                status, body = response.status, response.read()
    except (OSError, HTTPException) as error:
        raise CommandError(f"no response from {socket_path} on {host.name}: {error}") from error
    if status != HTTPStatus.OK:
        raise CommandError(f"GET {path} on {host.name}: {status} {body.decode(errors='replace')}")
    return json.loads(body)
