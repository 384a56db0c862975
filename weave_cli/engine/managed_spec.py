"""The managed plugin's config.json, as Docker defines it.

Docker stores nothing else, so two variables record what the plugin was created from.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from weave_cli import __version__
from weave_cli.base.constants import (
    DOCKER_DIRECTORY,
    PLUGIN_STATE,
    STATE_DIRECTORY,
    SWARM_DRIVER,
    SWARM_SOCKET,
    SYSCTL_NET_MOUNT,
)
from weave_cli.base.settings import RESTARTED

#: Variables with the version of weave that created it, and the image's content hash (deploy.image.recipe).
VERSION_VARIABLE: Final = "WEAVE_PLUGIN_VERSION"
CONTENT_VARIABLE: Final = "WEAVE_PLUGIN_CONTENT"

#: A separate journal: the plugin in a container may run at the same time.
SWARM_JOURNAL: Final = "swarm-plugin.db"


def make_config(
    arguments: Sequence[str],
    http_address: str,
    *,
    volume: str,
    socket: str,
    variables: Sequence[str],
    content: str,
) -> dict[str, Any]:
    """Build config.json.

    volume: host path of the router's state volume, which outlives the plugin until a reset.
    socket: path of Docker's socket.
    variables: the image's environment, as `NAME=value`.
    content: the image's content hash.
    """
    directory, _, name = socket.rpartition("/")
    environment = dict(variable.split("=", 1) for variable in variables)
    environment |= {
        "WEAVE_HTTP_ADDR": http_address,
        "DOCKER_HOST": f"unix://{DOCKER_DIRECTORY}/{name}",
        RESTARTED: "yes",
        VERSION_VARIABLE: __version__,
        CONTENT_VARIABLE: content,
    }
    return {
        "description": f"weave {__version__}: driver {SWARM_DRIVER}, networks of a swarm",
        "documentation": "weave help launch-plugin",
        "entrypoint": [
            *("python", "-m", "weave_cli.plugin", "--managed"),
            f"--journal={STATE_DIRECTORY}/{PLUGIN_STATE}/{SWARM_JOURNAL}",
            *arguments,
        ],
        "workdir": "/",
        "interface": {"types": ["docker.networkdriver/1.0"], "socket": SWARM_SOCKET},
        "network": {"type": "host"},
        "linux": {"capabilities": ["CAP_NET_ADMIN", "CAP_NET_RAW"]},  # veth pairs, gratuitous ARP
        "env": [{"name": key, "value": value} for key, value in environment.items()],
        "mounts": [
            _bind("state", volume, STATE_DIRECTORY, "rw"),
            _bind("sysctl", "/proc/sys/net", SYSCTL_NET_MOUNT, "rw"),
            # Docker omits submounts for plugins, as `specs.Mount.is_nonrecursive` does.
            _bind("docker", directory or "/", DOCKER_DIRECTORY, "ro"),
        ],
    }


def _bind(name: str, source: str, target: str, mode: str) -> dict[str, Any]:
    return {"name": name, "source": source, "destination": target, "type": "bind", "options": ["bind", mode]}


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagedPlugin:
    """A managed plugin with weave's name, whether or not weave created it."""

    id: str
    name: str
    is_enabled: bool
    entrypoint: tuple[str, ...]
    environment: Mapping[str, str]
    sources: tuple[str, ...]
    """The host paths that are mounted into the plugin."""

    @property
    def version(self) -> str | None:
        """The version of weave that created it; None if weave did not create it."""
        return self.environment.get(VERSION_VARIABLE)

    @property
    def content(self) -> str:
        """Digest of the installation that it was built from."""
        return self.environment.get(CONTENT_VARIABLE, "")

    def matches_config(self, config: Mapping[str, Any]) -> bool:
        """Whether this config.json would create the same plugin."""
        wanted = {entry["name"]: entry["value"] for entry in config["env"]}
        return (
            self.entrypoint == tuple(config["entrypoint"])
            and self.sources == tuple(mount["source"] for mount in config["mounts"])
            and all(self.environment.get(key) == value for key, value in wanted.items())
        )


def read_managed(details: Mapping[str, Any]) -> ManagedPlugin:
    """Parse Docker's response to GET /plugins/NAME/json."""
    settings = details.get("Settings") or {}
    variables: Sequence[str] = settings.get("Env") or ()
    return ManagedPlugin(
        id=details["Id"],
        name=details["Name"],
        is_enabled=bool(details["Enabled"]),
        entrypoint=tuple((details.get("Config") or {}).get("Entrypoint") or ()),
        environment=dict(variable.split("=", 1) for variable in variables if "=" in variable),
        sources=tuple(mount.get("Source") or "" for mount in settings.get("Mounts") or ()),
    )
