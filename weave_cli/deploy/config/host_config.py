"""The stored configuration: which mesh this host is in, and how its daemons were launched.

Containers and units are derived from it. It is outside Docker's storage, so that no prune removes it.
docs/reference/configuration.md#format describes the format.
"""

from __future__ import annotations

import errno
import json
import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final, TypeVar

from weave_cli.base.constants import CONFIG_DIRECTORY
from weave_cli.base.errors import StoreError
from weave_cli.base.host_files import on_host
from weave_cli.base.json_values import Json
from weave_cli.base.password_file import split_passwords
from weave_cli.base.secret_files import DamagedFileError, read_secret_file, write_secret_file
from weave_cli.base.settings import Settings
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.flags import Flag
from weave_cli.deploy.config.launch_options import choose_default_network
from weave_cli.deploy.config.values import NAMES, Section, Values, expand_values, find_type, has_type

T = TypeVar("T")

_FORMAT: Final = 1
#: The format of a file with --only-networks. An earlier release refuses it, and does not advise to remove it.
_LIMITED_FORMAT: Final = 2
_FILE: Final = "config.json"
CONFIG_FILE: Final = f"{CONFIG_DIRECTORY}/{_FILE}"
_KEYS: Final = {"daemons": dict, "peers": list, "member": bool, "disabled": list, "stopped": list}
_TYPE_NAMES: Final = {
    bool: "true or false",
    dict: "an object",
    int: "a number",
    list: "a list of strings",
    str: "a string",
}


@dataclass(frozen=True, kw_only=True)
class HostConfig:
    """A host's stored launch configuration.

    The default is the configuration of a host that was never launched.
    """

    daemons: Mapping[Section, Values] = field(default_factory=dict)
    peers: tuple[str, ...] = ()
    """The peers of the launch. The router stores later changes, and needs these if it has lost its state."""
    password: bytes | None = field(default=None, repr=False)
    """The content of the router's password file."""
    is_member: bool = False
    """Whether the host was launched with --encrypt or --join.

    If so, no launch may drop the password or the mesh-wide options.
    """
    disabled: frozenset[str] = frozenset()
    """Daemons that the launch left out, as with --proxy=false."""
    stopped: frozenset[str] = frozenset()
    """Daemons that were stopped individually. A launch starts them, but a relaunch does not."""

    def values(self, section: Section) -> Values:
        return self.daemons.get(section, {})

    def get(self, section: Section, flag: Flag[T]) -> T | None:
        """Return the value of a daemon's option; None if it is not set."""
        return self.values(section).get(flag)

    def with_values(self, section: Section, values: Values) -> HostConfig:
        """Return the configuration in which this daemon runs, with these values."""
        return replace(
            self,
            daemons={**self.daemons, section: values},
            disabled=self.disabled - {section},
            stopped=self.stopped - {section},
        )

    def router_settings(self, settings: Settings) -> Settings:
        """Return the settings with the router's variables, such as the address of its API."""
        return expand_values(self.values("router"), settings)[1] if "router" in self.daemons else settings

    def should_run(self, section: Section) -> bool:
        return section in self.daemons and not self.is_turned_off(section)

    @property
    def has_unused_proxy(self) -> bool:
        """Whether this is a member that has never run the proxy. A launch then leaves the proxy out."""
        return self.is_member and "proxy" not in self.daemons

    def is_turned_off(self, section: Section) -> bool:
        return section in self.disabled | self.stopped

    @property
    def network_name(self) -> str:
        """The Docker network that the plugin creates; empty for none."""
        return choose_default_network(self.values("plugin"))


def config_path(name: str = "") -> Path:
    """Return the path at which this process can open a file in the configuration's directory."""
    return on_host(CONFIG_DIRECTORY) / name


def read_config() -> HostConfig | None:
    """Read the host's stored configuration; None if there is none.

    Raises StoreError, also for users other than root.
    """
    try:
        document = read_secret_file(config_path(_FILE), "password")
        return parse_config(document) if document else None
    except DamagedFileError as error:
        raise _describe_damage(error.reason) from error


def list_ignored() -> list[str]:
    """Describe the entries of a valid file that have no effect, such as misspelled keys."""
    document = read_secret_file(config_path(_FILE))
    entries = [f"key {json.dumps(key)}" for key in sorted(document.keys() - {*_KEYS, "format", "password"})]
    for key in ("disabled", "stopped"):
        entries += (
            f'daemon {json.dumps(name)} in "{key}"' for name in document.get(key, ()) if name not in NAMES
        )
    return [f"{CONFIG_FILE} has the unknown {entry}, which is ignored" for entry in entries]


def _describe_damage(reason: str) -> DamagedFileError:
    hint = "Correct or restore it. Or remove it, and weave recovers what it can from the daemons."
    return DamagedFileError(CONFIG_FILE, reason, hint)


def _check_type(key: str, value: object, kind: type) -> None:
    if not has_type(Json(value), kind):
        raise _describe_damage(f"key {json.dumps(key)} must be {_TYPE_NAMES[kind]}")


def _check_daemons(daemons: Mapping[Section, Any]) -> None:
    for section, values in daemons.items():
        if section not in NAMES:
            raise _describe_damage(f"unknown key {json.dumps(f'daemons.{section}')}")
        _check_type(f"daemons.{section}", values, dict)
        for name, value in values.items():
            if name not in NAMES[section]:
                raise _describe_damage(f"unknown key {json.dumps(f'daemons.{section}.{name}')}")
            _check_type(f"daemons.{section}.{name}", value, find_type(name))


def parse_config(document: Mapping[str, Any]) -> HostConfig:
    _check_type("format", document.get("format"), int)
    if document["format"] > _LIMITED_FORMAT:
        raise StoreError(
            f"{CONFIG_FILE} was written by a newer version of weave", hint="Install that version again."
        )
    for key, kind in _KEYS.items():
        _check_type(key, document.get(key), kind)
    _check_daemons(document["daemons"])
    try:
        password = bytes.fromhex(document["password"])
    except ValueError:
        raise _describe_damage('key "password" must be hexadecimal') from None
    if document["member"] and not split_passwords(password)[0]:
        raise _describe_damage('key "password" must not be empty on a member')
    return HostConfig(
        daemons={  # a switch that was edited to false is off
            section: {name: value for name, value in values.items() if value is not False}
            for section, values in document["daemons"].items()
        },
        peers=tuple(document["peers"]),
        password=password or None,
        is_member=bool(document["member"]),
        disabled=frozenset(document["disabled"]),
        stopped=frozenset(document["stopped"]),
    )


def write_config(config: HostConfig) -> None:
    """Store the configuration if it has changed, so that a full disk prevents no restart."""
    if config == (read_config() or HostConfig()):
        return
    if config == HostConfig():
        write_secret_file(config_path(_FILE), {})
        with suppress(OSError):
            config_path().rmdir()
        return
    write_secret_file(config_path(_FILE), format_config(config), indent=2)


def format_config(config: HostConfig) -> dict[str, Any]:
    return {
        "format": _LIMITED_FORMAT if config.get("router", flags.ONLY_NETWORKS) else _FORMAT,
        "daemons": config.daemons,
        "peers": config.peers,
        "password": (config.password or b"").hex(),
        "member": config.is_member,
        "disabled": sorted(config.disabled),
        "stopped": sorted(config.stopped),
    }


def replace_config(source: Path) -> None:
    """Make a file in the same directory the stored configuration. This needs no free disk space."""
    source.replace(config_path(_FILE))


def list_config_files() -> list[str]:
    return [CONFIG_DIRECTORY] if config_path().exists() else []


def remove_config() -> None:
    try:
        with suppress(FileNotFoundError):
            shutil.rmtree(config_path())
    except OSError as error:
        if error.errno == errno.EBUSY and not any(config_path().iterdir()):
            return  # a mount point can only be emptied
        raise StoreError(
            f"cannot remove {CONFIG_DIRECTORY}: {error.strerror or error}",
            hint="Remove it manually: it may contain the mesh's password.",
        ) from error
