"""Stores the open transaction next to the configuration.

The wanted configuration is a second file. Renaming it to config.json commits the change, so the phase and the
configuration never disagree.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from weave_cli.base.atomic_files import sync_path
from weave_cli.base.control_socket import RUN_DIRECTORY
from weave_cli.base.directories import make_directory
from weave_cli.base.errors import StoreError
from weave_cli.base.host_files import on_host
from weave_cli.base.secret_files import DamagedFileError, describe_damage, read_secret_file, write_secret_file
from weave_cli.deploy.config.host_config import config_path, format_config, parse_config, replace_config
from weave_cli.lifecycle.transaction import Goal, Phase, Snapshot, Transaction

_FORMAT: Final = 1
_RECORD: Final = "change.json"
_NEXT_CONFIG: Final = "config.next.json"
#: In memory, because the usual cause is a full disk.
_FAILURE: Final = f"{RUN_DIRECTORY}/change-failure.json"


def begin(transaction: Transaction) -> None:
    document = {
        "format": _FORMAT,
        "replaces": transaction.phase is not Phase.STARTING,
        "before": _encode_snapshot(transaction.before),
        "goal": _encode_goal(transaction.goal),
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
        return Transaction(_decode_snapshot(document["before"]), _decode_goal(document["goal"]), phase)
    except (AttributeError, KeyError, TypeError, ValueError, DamagedFileError) as error:
        raise describe_damage(path) from error


def write_failure(message: str) -> None:
    with suppress(OSError, StoreError):
        make_directory(on_host(RUN_DIRECTORY), mode=0o755)
        write_secret_file(on_host(_FAILURE), {"message": message})


def read_failure() -> str:
    """Return why the last attempt to finish or undo the transaction has failed; empty if none has."""
    with suppress(StoreError):
        return str(read_secret_file(on_host(_FAILURE)).get("message", ""))
    return ""


def _encode_snapshot(snapshot: Snapshot) -> dict[str, Any]:
    password = snapshot.service_password
    return {
        "config": format_config(snapshot.config),
        "router_name": snapshot.router_name,
        "running": sorted(snapshot.running),
        "containers": snapshot.containers,
        "services": sorted(snapshot.services),
        "units": snapshot.units,
        "service_password": None if password is None else password.hex(),
        "networks": sorted(snapshot.networks),
        "has_managed": snapshot.has_managed,
        "has_resumer": snapshot.has_resumer,
        "has_router_state": snapshot.has_router_state,
        "has_wait_volume": snapshot.has_wait_volume,
        "has_bridge": snapshot.has_bridge,
    }


def _decode_snapshot(row: Mapping[str, Any]) -> Snapshot:
    password = row["service_password"]
    return Snapshot(
        config=parse_config(row["config"]),
        router_name=row["router_name"],
        running=frozenset(row["running"]),
        containers=row["containers"],
        services=frozenset(row["services"]),
        units=row["units"],
        service_password=None if password is None else bytes.fromhex(password),
        networks=frozenset(row["networks"]),
        has_managed=row["has_managed"],
        has_resumer=row["has_resumer"],
        has_router_state=row["has_router_state"],
        has_wait_volume=row["has_wait_volume"],
        has_bridge=row["has_bridge"],
    )


def _encode_goal(goal: Goal) -> dict[str, Any]:
    return {
        "config": format_config(goal.config),
        "as_services": goal.as_services,
        "run": sorted(goal.run),
        "recreate": sorted(goal.recreate),
        "idle": sorted(goal.idle),
        "remove": sorted(goal.remove),
        "kept": sorted(goal.kept),
        "installs_managed": goal.installs_managed,
        "enables_managed": goal.enables_managed,
        "resumes": goal.resumes,
        "is_launch": goal.is_launch,
        "upgrades": goal.upgrades,
    }


def _decode_goal(row: Mapping[str, Any]) -> Goal:
    return Goal(
        config=parse_config(row["config"]),
        as_services=row["as_services"],
        run=frozenset(row["run"]),
        recreate=frozenset(row["recreate"]),
        idle=frozenset(row["idle"]),
        remove=frozenset(row["remove"]),
        kept=frozenset(row["kept"]),
        installs_managed=row["installs_managed"],
        enables_managed=row["enables_managed"],
        resumes=row["resumes"],
        is_launch=row["is_launch"],
        upgrades=row["upgrades"],
    )
