"""The containers, networks, plugins and images of a `FakeEngine`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from weave_cli.base.constants import CONTENT_LABEL
from weave_cli.deploy.image.recipe import content_id


@dataclass
class FakeContainer:
    id: str
    name: str
    image: str = "busybox"
    entrypoint: tuple[str, ...] = ()
    command: list[str] = field(default_factory=list)
    labels: dict[str, str] = field(default_factory=dict)
    host_config: dict[str, Any] = field(default_factory=dict)
    status: str = "created"
    is_being_started: bool = False
    """It has endpoints, but is not running yet."""
    pid: int = 0
    restart_count: int = 0
    error: str = ""
    """Why its last start failed."""
    log: str = ""
    environment: dict[str, str] = field(default_factory=dict)
    files: dict[str, tuple[int, bytes]] = field(default_factory=dict)
    """Files copied into it: mode and content by path."""
    hostname: str = ""
    domainname: str = ""
    created_at: float = 0.0
    started_at: str = "2026-01-01T12:00:00.123456789Z"
    finished_at: str = "0001-01-01T00:00:00Z"
    hosts_path: str = ""
    stop_signal: str = ""
    stop_timeout_s: int | None = None
    addresses: dict[str, str] = field(default_factory=dict)
    """Its address by network ID; shown only while it has endpoints."""
    configured: dict[str, str] = field(default_factory=dict)
    """Addresses from `docker run --ip`, by network ID."""
    aliases: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    links: tuple[str, ...] = ()
    health: str = ""
    health_log: list[dict[str, Any]] = field(default_factory=list)
    is_paused: bool = False
    is_locked: bool = False
    """See `FakeEngine.lock`."""

    @property
    def is_running(self) -> bool:
        return self.status == "running"

    @is_running.setter
    def is_running(self, is_running: bool) -> None:
        self.status = "running" if is_running else "exited"

    def to_row(self) -> dict[str, Any]:
        """Its row in `docker ps`."""
        return {
            "Id": self.id,
            "Names": [f"/{self.name}"],
            "Command": " ".join((*self.entrypoint, *self.command)),
            "State": self.status,
            "Created": self.created_at,
            "Image": self.image,
            "Labels": self.labels,
            "HostConfig": self.host_config,
            "NetworkSettings": self._network_settings(),
        }

    def to_details(self) -> dict[str, Any]:
        """Its output of `docker inspect`."""
        return {
            "Id": self.id,
            "Name": f"/{self.name}",
            "Image": "sha256:0",
            "RestartCount": self.restart_count,
            "HostsPath": self.hosts_path,
            "State": {
                "Status": self.status,
                "Running": self.is_running,
                "Restarting": self.status == "restarting",
                "Pid": 0 if self.status == "exited" else self.pid,
                "Paused": self.is_paused,
                **({"Health": {"Status": self.health, "Log": self.health_log}} if self.health else {}),
                "Error": self.error,
                "StartedAt": self.started_at,
                "FinishedAt": self.finished_at,
            },
            "Config": {
                "Hostname": self.hostname,
                "Domainname": self.domainname,
                "Image": self.image,
                "Labels": self.labels,
                "Cmd": self.command,
                "Entrypoint": list(self.entrypoint) or None,
                "StopSignal": self.stop_signal,
            },
            "HostConfig": {"NetworkMode": "default", "Links": None, **self.host_config},
            "NetworkSettings": self._network_settings(),
        }

    def _network_settings(self) -> dict[str, Any]:
        has_endpoints = self.is_running or self.is_being_started
        fixed = {network: {"IPv4Address": address} for network, address in self.configured.items()}
        return {
            "Networks": {
                f"name-of-{network}": {
                    "NetworkID": network,
                    "EndpointID": f"{network}-{self.name}" if has_endpoints else "",
                    "IPAddress": address if has_endpoints else "",
                    "IPPrefixLen": 12,
                    "Aliases": list(self.aliases) or None,
                    "DNSNames": list(self.dns_names) or None,
                    "Links": list(self.links) or None,
                    "IPAMConfig": fixed.get(network),
                }
                for network, address in self.addresses.items()
            }
        }


@dataclass
class FakeNetwork:
    """A view of one of `FakeEngine.network_rows`. `attached` maps endpoint keys to container names."""

    id: str
    name: str
    driver: str
    attached: dict[str, str]


@dataclass
class FakePlugin:
    """A managed plugin: its config.json, and the paths in its root file system."""

    id: str
    config: dict[str, Any]
    files: tuple[str, ...] = ()
    is_enabled: bool = False


@dataclass
class FakeImage:
    id: str
    name: str = ""
    labels: dict[str, str] = field(default_factory=lambda: {CONTENT_LABEL: content_id()})
    other_names: tuple[str, ...] = ()
    changes: Sequence[str] = ()
    """The Dockerfile instructions that it was imported with."""
    size: int = 0
    comment: str = "Imported from -"

    @property
    def attrs(self) -> dict[str, Any]:
        return {"Id": self.id, "Comment": self.comment, "Config": {"Labels": self.labels}}

    @property
    def tags(self) -> list[str]:
        return [name for name in (self.name, *self.other_names) if name]

    def tag(self, repository: str, tag: str) -> None:
        self.name = f"{repository}:{tag}"
