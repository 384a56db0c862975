"""Stores the open transaction next to the configuration.

The wanted configuration is a second file. Renaming it to config.json commits the change, so the phase and the
configuration never disagree.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeVar

from weave_cli.base.control_socket import RUN_DIRECTORY
from weave_cli.base.errors import StoreError
from weave_cli.base.host_files import on_host
from weave_cli.base.secret_files import DamagedFileError, describe_damage, read_secret_file, write_secret_file
from weave_cli.deploy.host_config import HostConfig, config_path, format_config, parse_config, replace_config
from weave_cli.deploy.state_files import sync_path
from weave_cli.lifecycle.transaction import Goal, Phase, Snapshot, Transaction

_FORMAT: Final = 1
_RECORD: Final = "change.json"
_NEXT_CONFIG: Final = "config.next.json"
#: In memory, because the usual cause is a full disk.
_FAILURE: Final = f"{RUN_DIRECTORY}/change-failure.json"

_Part = TypeVar("_Part", Snapshot, Goal)


def begin(transaction: Transaction) -> None:
    document = {
        "format": _FORMAT,
        "replaces": transaction.phase is not Phase.STARTING,
        "before": _encode(transaction.before),
        "goal": _encode(transaction.goal),
    }
    if transaction.phase is Phase.SWITCHING:
        if not config_path(_NEXT_CONFIG).exists():  # an earlier, committed record would count as undecided
            write_secret_file(config_path(_RECORD), {})
        write_secret_file(config_path(_NEXT_CONFIG), format_config(transaction.goal.config), indent=2)
    write_secret_file(config_path(_RECORD), document)


def commit() -> None:
    replace_config(config_path(_NEXT_CONFIG))
    sync_path(config_path())


def close() -> None:
    for path in filter(Path.exists, (config_path(_RECORD), config_path(_NEXT_CONFIG), on_host(_FAILURE))):
        write_secret_file(path, {})
        sync_path(path.parent)
    with suppress(OSError):  # it is empty after a first launch has failed
        config_path().rmdir()


def exists() -> bool:
    return config_path(_RECORD).exists()


def read() -> Transaction | None:
    """Return the open transaction, if there is one. Raises DamagedFileError."""
    path = config_path(_RECORD)
    if not (document := read_secret_file(path)):
        return None
    if document.get("format") != _FORMAT:
        raise describe_damage(path, "its format is unknown")
    try:
        phase = Phase.STARTING
        if document["replaces"]:
            phase = Phase.SWITCHING if config_path(_NEXT_CONFIG).exists() else Phase.COMMITTED
        return Transaction(_decode(Snapshot, document["before"]), _decode(Goal, document["goal"]), phase)
    except (AttributeError, KeyError, TypeError, ValueError, DamagedFileError) as error:
        raise describe_damage(path) from error


def write_failure(message: str) -> None:
    with suppress(OSError, StoreError):
        on_host(RUN_DIRECTORY).mkdir(parents=True, exist_ok=True)
        write_secret_file(on_host(_FAILURE), {"message": message})


def read_failure() -> str:
    """Return why the last attempt to finish or undo the transaction has failed; empty if none has."""
    with suppress(StoreError):
        return str(read_secret_file(on_host(_FAILURE)).get("message", ""))
    return ""


def _encode(part: Snapshot | Goal) -> dict[str, Any]:
    encoders: dict[type, Callable[[Any], object]] = {
        HostConfig: format_config,
        frozenset: sorted,
        bytes: bytes.hex,
    }
    return {
        name: encoders[type(value)](value) if type(value) in encoders else value
        for name, value in vars(part).items()
    }


def _decode(kind: type[_Part], document: Mapping[str, Any]) -> _Part:
    values: dict[str, Any] = {
        name: frozenset(value) if isinstance(value, list) else value for name, value in document.items()
    }
    values["config"] = parse_config(document["config"])
    if values.get("service_password") is not None:
        values["service_password"] = bytes.fromhex(values["service_password"])
    return kind(**values)
