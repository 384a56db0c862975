"""The files of `weave dns-default`: Docker's configuration, and the record from which it is restored."""

from __future__ import annotations

import json
import time
from typing import Final, NamedTuple

from weave_cli.base.atomic_files import rewrite_file
from weave_cli.base.directories import make_directory
from weave_cli.base.docker_service import PACKAGE
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host, read_small_file, real_host_path
from weave_cli.base.json_values import Json, describe_error
from weave_cli.cli.dns_default import daemon_json
from weave_cli.host.system.replaced_servers import DNS_DEFAULT_RECORD

DAEMON_JSON: Final = PACKAGE.config_file
RECORD: Final = DNS_DEFAULT_RECORD


class SavedChanges(NamedTuple):
    """What `enable` changed."""

    file: str
    servers: list[str]
    """The value that was written: weaveDNS, then the fallback servers."""
    former: str | None
    """The JSON text of the user's value; None if there was none."""
    was_missing: bool
    chosen: list[str] | None
    """The fallback servers that the user chose; None if they were detected."""
    boot_id: str
    uptime_s: float
    """When the value was written. Unlike the time of day, it is comparable with dockerd's start."""
    options: list[str] | None = None
    """The value of `dns-opts` that was added, if any."""
    upstream: tuple[str, ...] = ()
    """The servers to which weaveDNS forwards instead of the host's. The daemons read this key, `file`
    and `servers`."""
    was_listed: bool = False
    """The servers in `former` were only fallbacks, which the user had listed after weaveDNS."""


def read_uptime() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def read_config(path: str) -> str | None:
    """Return the validated text of daemon.json; None if it is missing. Raises HostError."""
    data = _read(path)
    if data is None:
        return None
    try:
        text = data.decode("utf-8-sig")
        daemon_json.read_servers(text)
    except UnicodeDecodeError:
        raise HostError(f"{path} is not encoded in UTF-8", hint="Save it as UTF-8.") from None
    except ValueError as error:
        raise HostError(
            f"{path} is invalid: {describe_error(error)}",
            hint="Correct the file first; Docker would not start with it.",
        ) from error
    return text


def read_record() -> SavedChanges | None:
    """Read the record of what `enable` changed; None if it changed nothing. Raises HostError."""
    data = _read(RECORD)
    if data is None:
        return None
    try:
        return _parse_record(data)
    except (KeyError, ValueError, TypeError) as error:
        raise HostError(
            f"{RECORD} is damaged",
            hint=f"Remove it. 'weave dns-default disable' then removes weaveDNS from {DAEMON_JSON}.",
        ) from error


def _parse_record(data: bytes) -> SavedChanges:
    stored = daemon_json.parse(data.decode("utf-8-sig"))
    record = SavedChanges(
        file=stored["file"],
        servers=stored["servers"],
        former=stored["former"],
        was_missing=stored["was_missing"],
        chosen=stored["chosen"],
        boot_id=stored["boot_id"],
        uptime_s=stored["uptime_s"],
        options=stored.get("options"),
        upstream=tuple(Json(stored).get("upstream", []).texts()),
        was_listed=Json(stored).get("was_listed").is_true,
    )
    for servers in (json.dumps(record.servers), json.dumps(record.chosen), record.former or "null"):
        daemon_json.read_servers(f'{{"dns": {servers}}}')
    if not (record.servers and isinstance(record.file, str) and isinstance(record.uptime_s, float)):
        raise TypeError
    return record


def _format_record(record: SavedChanges) -> str:
    stored = {
        "file": record.file,
        "servers": record.servers,
        "former": record.former,
        "was_missing": record.was_missing,
        "chosen": record.chosen,
        "boot_id": record.boot_id,
        "uptime_s": record.uptime_s,
        "options": record.options,
        "upstream": record.upstream,
        "was_listed": record.was_listed,
    }
    return json.dumps(stored, indent=2) + "\n"


def write_record(record: SavedChanges | None) -> None:
    write(RECORD, None if record is None else _format_record(record))


def write(path: str, text: str | None) -> None:
    """Replace a host file atomically, or remove it for None. Keeps its mode, its owner and links to it."""
    file = on_host(real_host_path(path))
    try:
        if text is None:
            file.unlink(missing_ok=True)
        else:
            make_directory(file.parent, mode=0o755)
            rewrite_file(file, text.encode())
    except OSError as error:
        raise HostError(
            f"cannot write {path}: {error.strerror}",
            hint='Make its directory writable, or change "dns" where Docker\'s configuration is managed.',
        ) from error


def _read(path: str) -> bytes | None:
    try:
        return read_small_file(on_host(real_host_path(path)))
    except FileNotFoundError:
        return None
    except OSError as error:
        raise HostError(f"cannot read {path}: {error.strerror}", hint="Check it with 'ls -l'.") from error
