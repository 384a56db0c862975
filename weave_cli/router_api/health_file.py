"""The file in the host's /run by which the router knows the health of the plugin or the proxy.

The router sees neither Docker nor the stored configuration. So each of the two daemons touches its file from
its event loop, and the command that turns a daemon off removes the file. If a file stays without its daemon,
that daemon has died or cannot start. If the file is old, the daemon hangs.

The file also lists the daemon's problems. The router reads it for each report, so one that has just started
knows them at once, and an idle one does no work.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, cast

from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.base.json_values import Json, JsonError
from weave_cli.router_api.report.plugin_problems import PluginProblems

DAEMONS: Final = ("plugin", "proxy")
#: A daemon hangs if its file is older. It touches the file three times within this time.
MAX_AGE_S: Final = 12.0


class Health(NamedTuple):
    failing_tasks: Mapping[str, str]
    """The latest error of each task that keeps failing."""
    problems: PluginProblems


def health_file(daemon: str, http_address: str, root: Path) -> Path:
    """Return the file of a daemon that uses the router at this address. root: the host's root directory."""
    return root / ROUTER_DIRECTORY.lstrip("/") / f"{daemon}-{http_address}.alive"


def encode_health(health: Health) -> bytes:
    return json.dumps({"FailingTasks": health.failing_tasks, "Problems": health.problems}).encode()


def decode_health(data: bytes) -> Health:
    """Raises JsonError."""
    document = Json.parse(data)
    return Health(document["FailingTasks"].text_fields(), cast(PluginProblems, document["Problems"].fields()))


def read_health(path: Path) -> Health:
    """A file that is missing, empty or damaged lists no problems."""
    with suppress(OSError, JsonError):
        return decode_health(read_small_file(path))
    return Health({}, {})


def read_age_s(path: Path) -> float | None:
    """Return the seconds since the file was touched; None if there is no file."""
    try:
        return abs(time.time() - path.lstat().st_mtime)  # the clock may have been set back
    except OSError:
        return None


def remove_health_files(daemon: str) -> None:
    with suppress(OSError):
        for path in on_host(ROUTER_DIRECTORY).glob(f"{daemon}-*"):
            path.unlink()
