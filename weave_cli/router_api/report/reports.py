"""The router's report, the response to `GET /report`. Its larger parts have modules of their own.

Key names and their order match the Go router's, because scripts read them. Keys marked NotRequired may be
absent from the reports of Go routers and earlier versions.
"""

from __future__ import annotations

from typing import Any, Final, NotRequired, TypedDict

from weave_cli.router_api.report.address_conflicts import DuplicateAddress, NetworkOverlap
from weave_cli.router_api.report.devices import DeviceProblem
from weave_cli.router_api.report.dns import Dns
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.mesh import Router
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.report.plugin_problems import PluginProblems

#: weave never checks for a newer version, but scripts expect the keys of Weave Net's check.
NO_VERSION_CHECK: Final[dict[str, bool | str]] = {
    "Enabled": False,
    "Success": False,
    "NewVersion": "",
    "NextCheckAt": "0001-01-01T00:00:00Z",
}


class Proxy(TypedDict):
    """Where the proxy listens."""

    Addresses: list[str]


class PluginConfig(TypedDict):
    """The plugin's launch options, with Weave Net 2's key names."""

    Socket: str
    MeshSocket: str
    Enable: bool
    EnableV2: bool
    EnableV2Multicast: bool
    DNS: bool
    DefaultSubnet: str
    ProcPath: str


class Plugin(TypedDict):
    """The network plugin; its drivers are named after their sockets."""

    Config: PluginConfig
    DriverName: str
    MeshDriverName: NotRequired[str]


class RefusedProgram(TypedDict):
    """A client that tried to change the router over TCP, which is read-only."""

    Program: str
    """The User-Agent of its requests."""
    User: int | None
    """Its user ID; None if it is on another host, or did not wait for the response."""
    Address: str
    """The source address and port of its last request."""
    Request: str
    """The method and path of its last request."""
    Count: int


class FailingTask(TypedDict):
    """A background task that fails again whenever it is restarted."""

    Daemon: str
    """`router`, `plugin` or `proxy`."""
    Task: str
    Error: str
    """The latest one."""


class Storage(TypedDict):
    """A disk that is full or nearly full, or an unwritable database. The plugin's journal shares the disk."""

    File: str
    """The path of the database, as the router sees it."""
    Disk: str
    """The device or file system, such as /dev/vda1."""
    FreeBytes: int
    Error: str
    """The error of the last write; empty if it succeeded."""


class Report(TypedDict):
    """The whole report. Components that are disabled or not running are omitted."""

    Ready: bool
    Version: str
    VersionCheck: dict[str, bool | str]
    Router: Router
    IPAM: NotRequired[Ipam]
    DNS: NotRequired[Dns]
    Proxy: NotRequired[Proxy]
    Plugin: NotRequired[Plugin]
    DeviceProblems: NotRequired[list[DeviceProblem]]
    """The devices that other programs have left broken; present only if there are any."""
    Exposures: NotRequired[list[ExposureStatus]]
    """The addresses from `weave expose`; present only if there are any."""
    NetworkProblems: NotRequired[list[NetworkProblem]]
    """The hosts that do not follow a shared network's definition; present only if there are any."""
    DuplicateAddresses: NotRequired[list[DuplicateAddress]]
    """The addresses that are in use on several hosts; present only if there are any."""
    OverlappingNetworks: NotRequired[list[NetworkOverlap]]
    """The shared networks whose subnets overlap; present only if there are any."""
    OnlyNetworks: NotRequired[list[str]]
    """The list of `--only-networks`."""
    Placements: NotRequired[dict[str, dict[str, Any]]]
    """What `weave place` has put on each host, by peer name (placements.py); present only if there is any."""
    OtherVersions: NotRequired[dict[str, str]]
    """The versions that differ from this router's, by peer name; present only if there are any."""
    RefusedPrograms: NotRequired[list[RefusedProgram]]
    """The programs whose changes the router refused; present only if there are any."""
    FailingTasks: NotRequired[list[FailingTask]]
    """The background tasks that keep failing; present only if there are any."""
    MissingDaemons: NotRequired[list[str]]
    """`plugin` and `proxy`, if they have ended without being turned off; present only if there are any."""
    HangingDaemons: NotRequired[list[str]]
    """`plugin` and `proxy`, if they run but do not respond; present only if there are any."""
    IsChanging: NotRequired[bool]
    """Present instead of `MissingDaemons` while a command is starting or stopping the daemons."""
    PluginProblems: NotRequired[PluginProblems]
    """Present only if there are any."""
    Storage: NotRequired[Storage]
    """The storage problem; present only while the router's disk is full or nearly full."""
