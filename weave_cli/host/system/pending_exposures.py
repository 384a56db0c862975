"""The settings that `weave expose` leaves for a router that is not running.

Each address has a file in /run, which lasts as long as the address on the bridge. The firewall rules cannot
serve instead: another program may flush them, or restore old ones.

    {"masquerade": true, "allowFrom": ["192.168.1.0/24"]}
"""

from __future__ import annotations

import json
import logging
from contextlib import suppress
from pathlib import Path

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.directories import make_directory
from weave_cli.base.errors import HostError, UsageError, describe_error
from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.base.json_values import Json
from weave_cli.host.firewall.facts import Exposure
from weave_cli.net.addresses import Cidr, parse_any_cidr

log = logging.getLogger(__name__)


def save_pending(exposure: Exposure) -> None:
    """The caller must hold the host lock. Raises HostError."""
    path = _find_path(exposure.cidr)
    settings = {"masquerade": exposure.masquerades, "allowFrom": list(map(str, exposure.allow_from))}
    try:
        make_directory(path.parent, mode=0o755)
        replace_file(path, json.dumps(settings).encode(), mode=0o644)
    except OSError as error:
        raise HostError(f"cannot write {path}: {describe_error(error)}") from error


def read_pending(cidr: Cidr) -> Exposure | None:
    """Return the settings of an address; None if it has none. Unreadable ones admit no machine."""
    try:
        settings = Json.parse(read_small_file(_find_path(cidr)))
        sources = tuple(map(parse_any_cidr, settings["allowFrom"].texts()))
        return Exposure(cidr, settings["masquerade"].boolean(), sources)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, UsageError) as error:
        log.error("discarding the unreadable settings of 'weave expose %s': %s", cidr, error)
        return Exposure(cidr)


def remove_pending(cidr: Cidr) -> None:
    with suppress(OSError):
        _find_path(cidr).unlink()


def _find_path(cidr: Cidr) -> Path:
    return on_host(ROUTER_DIRECTORY) / f"exposure-{str(cidr).replace('/', '-')}.json"
