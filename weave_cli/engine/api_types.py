"""Docker's descriptions of containers and networks, with only the keys that weave reads.

The source is Docker's `api/types`. Go encodes an unset list or map as null. `lookup.py` applies these types.
Modules that the quick commands load import this one only for type checking.
"""

from __future__ import annotations

from typing import NotRequired, TypedDict


class FixedAddresses(TypedDict, total=False):
    IPv4Address: str
    IPv6Address: str
    LinkLocalIPs: list[str]


class EndpointSettings(TypedDict):
    """A container's entry for a network. The strings are empty while they are not assigned."""

    NetworkID: str
    EndpointID: str
    IPAddress: str
    IPPrefixLen: int
    GlobalIPv6Address: str
    Gateway: str
    MacAddress: str
    IPAMConfig: FixedAddresses | None
    Aliases: list[str] | None
    Links: list[str] | None
    DriverOpts: dict[str, str] | None
    DNSNames: NotRequired[list[str] | None]  # since Docker 25
    GwPriority: NotRequired[int]  # since Docker 28


class Mount(TypedDict):
    Type: NotRequired[str]
    Name: NotRequired[str]
    Source: str
    Destination: str
    RW: bool


class HealthCheck(TypedDict):
    Start: str
    ExitCode: int


class Health(TypedDict):
    Status: str
    Log: list[HealthCheck] | None


class ContainerState(TypedDict):
    Status: str
    Running: bool
    Paused: bool
    Restarting: bool
    Pid: int
    ExitCode: int
    Error: str
    StartedAt: str
    FinishedAt: str
    Health: NotRequired[Health]


class ContainerConfig(TypedDict):
    Image: str
    Hostname: str
    Domainname: str
    WorkingDir: str
    Entrypoint: list[str] | None
    Cmd: list[str] | None
    Env: list[str] | None
    Labels: dict[str, str] | None
    ExposedPorts: NotRequired[dict[str, object]]
    StopSignal: NotRequired[str]
    StopTimeout: NotRequired[int]
    MacAddress: NotRequired[str]  # before API version 1.52


class PortBinding(TypedDict):
    HostIp: str
    HostPort: str


class RestartPolicy(TypedDict):
    Name: str


class RequestedMount(TypedDict):
    Source: NotRequired[str]
    Target: str


class ContainerHostConfig(TypedDict):
    NetworkMode: str
    IpcMode: str
    PidMode: str
    AutoRemove: bool
    Privileged: bool
    RestartPolicy: RestartPolicy
    PortBindings: dict[str, list[PortBinding] | None] | None
    Binds: list[str] | None
    Mounts: NotRequired[list[RequestedMount]]
    Devices: list[object] | None
    Dns: list[str] | None
    DnsSearch: list[str] | None
    ExtraHosts: list[str] | None
    Links: list[str] | None
    VolumesFrom: list[str] | None


class RowNetworkSettings(TypedDict):
    Networks: dict[str, EndpointSettings]


class NetworkSettings(RowNetworkSettings):
    Ports: dict[str, list[PortBinding] | None] | None


class ContainerDetails(TypedDict):
    """The output of `docker inspect`."""

    Id: str
    Name: str
    Image: str
    Created: str
    Path: str
    Args: list[str] | None
    HostsPath: str
    ResolvConfPath: str
    ProcessLabel: str
    RestartCount: int
    State: ContainerState
    Config: ContainerConfig
    HostConfig: ContainerHostConfig
    NetworkSettings: NetworkSettings
    Mounts: list[Mount] | None


class RowHostConfig(TypedDict):
    NetworkMode: NotRequired[str]


class RowPort(TypedDict):
    Type: str
    PrivatePort: int
    PublicPort: NotRequired[int]


class ContainerRow(TypedDict):
    """A row of `docker ps`."""

    Id: str
    Names: list[str]  # may be empty for a dead container
    Image: str
    Command: str
    Created: int
    State: str
    Status: str
    Labels: dict[str, str] | None
    Ports: list[RowPort] | None
    HostConfig: RowHostConfig
    NetworkSettings: RowNetworkSettings
    Mounts: list[Mount] | None


AnyContainer = ContainerDetails | ContainerRow


class Pool(TypedDict, total=False):
    Subnet: str
    IPRange: str
    Gateway: str
    AuxiliaryAddresses: dict[str, str]


class NetworkIpam(TypedDict):
    Driver: str
    Options: dict[str, str] | None
    Config: list[Pool] | None


class NetworkRow(TypedDict):
    """A row of `docker network ls`."""

    Id: str
    Name: str
    Created: str
    Driver: str
    Scope: str
    Internal: bool
    EnableIPv6: bool
    ConfigOnly: bool
    IPAM: NetworkIpam
    Options: dict[str, str] | None
    Labels: dict[str, str] | None


class NetworkMember(TypedDict):
    Name: str
    EndpointID: str
    MacAddress: str
    IPv4Address: str
    IPv6Address: str


class NetworkDetails(NetworkRow):
    """The output of `docker network inspect`."""

    Containers: dict[str, NetworkMember] | None
