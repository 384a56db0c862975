"""The stored configuration: which mesh this host is in, and how its daemons were launched.

Containers and units are derived from it. It is outside Docker's storage, so that no prune removes it.
docs/guides/configuration.md describes the format.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from weave_cli.base.errors import StoreError
from weave_cli.base.host_files import on_host
from weave_cli.base.interrupts import undone_by
from weave_cli.base.names import CONFIG_DIRECTORY, MESH_NETWORK
from weave_cli.base.password_file import split_passwords
from weave_cli.base.secret_files import DamagedFileError, read_secret_file, write_secret_file
from weave_cli.base.settings import Settings
from weave_cli.deploy.config_values import Section, Values, are_valid, expand_values

_FORMAT: Final = 1
_FILE: Final = "config.json"
CONFIG_FILE: Final = f"{CONFIG_DIRECTORY}/{_FILE}"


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

    def get(self, section: Section, name: str) -> Any:
        """Return the value of a daemon's flag or variable; None if it is not set."""
        return self.values(section).get(name)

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
        return section in self.daemons and section not in self.disabled | self.stopped

    @property
    def network_name(self) -> str:
        """The Docker network that the plugin creates; empty for none."""
        return str(self.values("plugin").get("--mesh-network-name", MESH_NETWORK))


def config_path(name: str = "") -> Path:
    """Return the path at which this process can open a file in the configuration's directory."""
    return on_host(CONFIG_DIRECTORY) / name


def read_config() -> HostConfig | None:
    """Read the host's stored configuration; None if there is none.

    Raises StoreError, also for users other than root.
    """
    try:
        document = read_secret_file(config_path(_FILE), "password")
        return _parse(document) if document else None
    except (DamagedFileError, AttributeError, KeyError, TypeError, ValueError) as error:
        raise DamagedFileError(
            f"{CONFIG_FILE} is damaged",
            hint="Restore it from a backup. Or remove it, and weave recovers what it can from the daemons.",
        ) from error


def _parse(document: Mapping[str, Any]) -> HostConfig:
    if document["format"] > _FORMAT:
        raise StoreError(
            f"{CONFIG_FILE} was written by a newer version of weave", hint="Install that version again."
        )
    lists = [document[key] for key in ("peers", "disabled", "stopped")]
    password = bytes.fromhex(document["password"])
    if not (
        all(are_valid(section, values) for section, values in document["daemons"].items())
        and all(isinstance(items, list) and all(isinstance(item, str) for item in items) for items in lists)
        and (split_passwords(password)[0] or not document["member"])
    ):
        raise ValueError("invalid value")
    return HostConfig(
        daemons=document["daemons"],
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
    document = {
        "format": _FORMAT,
        "daemons": config.daemons,
        "peers": config.peers,
        "password": (config.password or b"").hex(),
        "member": config.is_member,
        "disabled": sorted(config.disabled),
        "stopped": sorted(config.stopped),
    }
    write_secret_file(config_path(_FILE), document)


@contextmanager
def storing(config: HostConfig) -> Iterator[None]:
    """Store the configuration, and restore the previous one if the block fails."""
    previous = read_config() or HostConfig()
    with undone_by(lambda: write_config(previous)):
        write_config(config)
        yield


def list_config_files() -> list[str]:
    return [CONFIG_DIRECTORY] if config_path().exists() else []


def remove_config() -> None:
    try:
        with suppress(FileNotFoundError):
            shutil.rmtree(config_path())
    except OSError as error:
        raise StoreError(
            f"cannot remove {CONFIG_DIRECTORY}: {error.strerror or error}",
            hint="Remove it manually: it may contain the network's password.",
        ) from error
