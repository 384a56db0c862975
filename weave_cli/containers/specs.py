"""Describes the containers of router and plugin: command, capabilities, mounts.

Least privilege: never `--privileged`, and only the listed capabilities.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from weave_cli import __version__
from weave_cli.containers.extra_options import ExtraOptions, parse_extra_options
from weave_cli.contracts.control_socket import ROUTER_DIRECTORY, control_socket
from weave_cli.names import (
    COMPONENT_LABEL,
    DOCKER_DIRECTORY,
    HOST_PROCESSES,
    LABEL,
    MESH_NETWORK,
    PASSWORD_FILE,
    PLUGIN_CONTAINER,
    PLUGIN_SOCKET_DIRECTORY,
    PLUGIN_STATE,
    STATE_DIRECTORY,
    SYSCTL_NET_MOUNT,
    TUN_CONTROL,
)
from weave_cli.settings import Settings

#: The host's files appear in the router's container under this directory.
HOST_FILES: Final = "/weave/host"
RESOLVER_FILE: Final = f"{HOST_FILES}/etc/resolv.conf"
#: Router option: follow the copies that Docker made of resolv.conf and hosts.
FOLLOW_NAMES: Final = "--follow-host-names"

_ROUTER_CAPABILITIES: Final = (
    "NET_ADMIN",  # bridge, VXLAN and TAP devices, forwarding entries, firewall
    "NET_RAW",  # gratuitous ARP
    "NET_BIND_SERVICE",  # port 53 on Docker's bridge
    # The process that carries frames gives up root; to end it takes a right, then.
    "SETUID",
    "SETGID",
    "KILL",
)
_PLUGIN_CAPABILITIES: Final = (
    "NET_ADMIN",  # veth pairs
    "NET_RAW",  # gratuitous ARP
)

#: With userns-remap, volumes and files in containers belong to another user than root.
MAPPED_CAPABILITIES: Final = ("DAC_OVERRIDE",)

#: Seconds until a stopping container is killed. Set explicitly, as the engine's default-stop-timeout may be
#: shorter.
STOP_GRACE_S: Final = 10

#: By default Docker's logs grow without limit.
LOG_LIMITS: Final = {"max-size": "10m", "max-file": "3"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Mount:
    """A bind mount; or a named volume if the source has no slash."""

    source: str
    target: str
    is_read_only: bool = False
    is_nonrecursive: bool = False
    """Omit mounts below the directory, which could not be unmounted while we hold them."""
    is_shared: bool = False
    """Other containers use it, too: Docker gives it the SELinux label that lets them."""

    def __str__(self) -> str:
        mode = "ro" if self.is_read_only else "rw"
        return f"{self.source}:{self.target}:{mode}{',z' if self.is_shared else ''}"


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretFile:
    """A file that is copied into a new container, readable only by root. Its directory must exist."""

    path: str
    data: bytes = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerSpec:
    name: str
    component: str
    image: str
    command: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]
    capabilities: tuple[str, ...]
    mounts: tuple[Mount, ...]
    hidden: tuple[str, ...] = ()
    """Directories within mounts that are empty and read-only for it."""
    devices: tuple[str, ...] = ()
    """Device files of the host, available at the same paths."""

    restarts: bool = True
    """Does Docker restart it after a crash or reboot?"""
    sees_host: bool = False
    """Shares the host's processes and user ids, and so has access to its files, regardless of security
    profiles.
    """

    secret_files: tuple[SecretFile, ...] = ()
    extra: ExtraOptions = field(default_factory=ExtraOptions)
    """Options that the user adds through variables."""

    @property
    def volumes(self) -> tuple[str, ...]:
        return tuple(mount.source for mount in self.mounts if "/" not in mount.source)

    @property
    def security_options(self) -> tuple[str, ...]:
        """Docker's security options; the user's own replace ours of the same kind.

        SELinux would deny access to Docker's socket, the plugins' sockets and network sysctls; AppArmor to
        other containers. Hosts without SELinux ignore its option.
        """
        ours = ("label=disable", *(["apparmor=unconfined"] if self.sees_host else []))
        given = {re.split("[=:]", word)[0] for word in self.extra.host_config.get("SecurityOpt", ())}
        return tuple(word for word in ours if word.partition("=")[0] not in given)

    @property
    def labels(self) -> dict[str, str]:
        return {LABEL: __version__, COMPONENT_LABEL: self.component}


@dataclass(frozen=True, slots=True, kw_only=True)
class RouterOptions:
    """The user's options for the router; None if not given."""

    peers: tuple[str, ...] = ()
    nickname: str | None = None
    ipalloc_range: str | None = None
    """Empty for no address allocator."""
    ipalloc_default_subnet: str | None = None
    ipalloc_init: str | None = None
    """How the first ring is formed; see `weave_cli.contracts.ipam_init`."""
    password: str | None = field(default=None, repr=False)
    """Overrides WEAVE_PASSWORD; empty for none."""
    password_files: tuple[str, ...] = ()
    """Paths of files with the password; `-` is standard input. A second one has the old password."""
    trusted_subnets: str | None = None
    resumes: bool = False
    """Connect to the previous peers; `peers` is empty then."""
    restarts: bool = True
    wants_dns: bool = True
    dns_address: str | None = None
    """`ip:port` where weaveDNS listens; None for port 53 on Docker's bridge."""
    host: str | None = None
    """Address of this host for connections with peers; None for all."""
    port: int | None = None
    """Overrides WEAVE_PORT."""
    arguments: tuple[str, ...] = ()
    """Arguments that only the router interprets."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginOptions:
    """The user's options for the plugin."""

    arguments: tuple[str, ...] = ()
    """Arguments that only the plugin interprets."""
    restarts: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class HostFacts:
    """Properties of the host that the router's command line contains."""

    hostname: str
    docker_bridge_address: str | None
    """Address of Docker's bridge, where weaveDNS listens; None without that bridge."""
    identity_files: tuple[str, ...]
    """Existing files that identify the machine; the router's name is derived from them."""


def make_router_spec(
    options: RouterOptions, settings: Settings, host: HostFacts, *, image: str, password: bytes | None = None
) -> ContainerSpec:
    """Describe the router's container.

    The password is in a file, because `docker inspect` shows command line and environment. Docker copies
    /etc/resolv.conf and /etc/hosts at the start; the plugin copies what they become.
    """
    extra = parse_extra_options("WEAVE_DOCKER_ARGS", settings.router_arguments)
    # --dns or --add-host override the host's resolver settings.
    has_own_names = not extra.host_config.keys().isdisjoint(("Dns", "ExtraHosts"))
    return ContainerSpec(
        name=settings.router_container,
        component="router",
        image=image,
        command=(
            *("python", "-m", "weave_cli.router"),
            *_router_arguments(options, settings, host),
            # For the plugin, which has the state, too; and for everybody who sees the host.
            f"--control-socket={control_socket(settings.http_address, STATE_DIRECTORY)}",
            f"--control-socket={control_socket(settings.http_address, ROUTER_DIRECTORY)}",
            *([] if password is None else [f"--password-file={PASSWORD_FILE}"]),
            f"--resolv-conf={RESOLVER_FILE}",
            *([] if has_own_names else [FOLLOW_NAMES]),
            *options.peers,
        ),
        environment=(("WEAVE_CIDR", "none"),),
        capabilities=_ROUTER_CAPABILITIES,
        devices=(TUN_CONTROL,),  # TAP device for sleeve
        mounts=(
            Mount(source=settings.state_volume, target=STATE_DIRECTORY),
            Mount(source=ROUTER_DIRECTORY, target=ROUTER_DIRECTORY),
            Mount(source="/proc/sys/net", target=SYSCTL_NET_MOUNT),
            *(
                Mount(source=path, target=f"{HOST_FILES}{path}", is_read_only=True)
                for path in host.identity_files
            ),
        ),
        hidden=(f"{STATE_DIRECTORY}/{PLUGIN_STATE}",),
        extra=extra,
        restarts=options.restarts,
        # The reader strips one newline, so the password itself may end with one.
        secret_files=() if password is None else (SecretFile(path=PASSWORD_FILE, data=password + b"\n"),),
    )


def _router_arguments(options: RouterOptions, settings: Settings, host: HostFacts) -> list[str]:
    """All options as `--option=value`, because values may be empty."""
    follows_bridge = (
        options.wants_dns and options.dns_address is None and host.docker_bridge_address is not None
    )
    values: dict[str, object] = {
        "host": options.host,
        "port": settings.port if options.port is None else options.port,
        "nickname": options.nickname or host.hostname,
        "http-addr": settings.http_address,
        "http-changes": settings.http_changes,
        "status-addr": settings.status_address,
        "docker-bridge": settings.docker_bridge,
        "ipalloc-range": options.ipalloc_range,
        "ipalloc-default-subnet": options.ipalloc_default_subnet,
        "ipalloc-init": options.ipalloc_init,
        "trusted-subnets": options.trusted_subnets or None,
        "dns-listen-address": (f"{host.docker_bridge_address}:53" if follows_bridge else options.dns_address),
        "mtu": settings.mtu_bytes,
    }
    switches = {
        "resume": options.resumes,
        "no-dns": not options.wants_dns,
        "dns-follows-bridge": follows_bridge,
        "no-fastdp": not settings.wants_fastdp,
    }
    return [
        *(f"--{name}={value}" for name, value in values.items() if value is not None),
        *(f"--{name}" for name, is_on in switches.items() if is_on),
        *options.arguments,
    ]


def make_plugin_spec(
    options: PluginOptions, settings: Settings, *, image: str, docker_socket: str | None = None
) -> ContainerSpec:
    """Describe the plugin's container.

    docker_socket: target of the settings' path, if that is a symbolic link.
    """
    docker, docker_host = docker_access(docker_socket or settings.docker_socket)
    return ContainerSpec(
        name=PLUGIN_CONTAINER,
        component="plugin",
        image=image,
        command=("python", "-m", "weave_cli.plugin", *options.arguments),
        environment=(
            ("WEAVE_CIDR", "none"),
            ("WEAVE_HTTP_ADDR", settings.http_address),
            ("DOCKER_HOST", docker_host),
        ),
        capabilities=_PLUGIN_CAPABILITIES,
        mounts=(
            Mount(source=settings.state_volume, target=STATE_DIRECTORY),
            Mount(source="/proc/sys/net", target=SYSCTL_NET_MOUNT),
            Mount(source=PLUGIN_SOCKET_DIRECTORY, target=PLUGIN_SOCKET_DIRECTORY),
            Mount(source="/proc", target=HOST_PROCESSES, is_read_only=True),
            # /etc/resolv.conf may be a link to these. The plugin copies it for the router, which must not see
            # Docker's socket.
            Mount(source="/etc", target=f"{HOST_FILES}/etc", is_read_only=True),
            # Writable, to share the lock of iptables with the router.
            Mount(source="/run", target=f"{HOST_FILES}/run", is_nonrecursive=True),
            docker,
        ),
        restarts=options.restarts,
        extra=parse_extra_options("WEAVEPLUGIN_DOCKER_ARGS", settings.plugin_arguments),
    )


def docker_access(socket: str) -> tuple[Mount, str]:
    """The mount that a container needs to reach Docker, and its DOCKER_HOST.

    Mounts the directory, because a restarted engine creates a new socket, and with live-restore containers
    keep running meanwhile. Docker mounts network namespaces below it.
    """
    directory, _, name = socket.rpartition("/")
    mount = Mount(source=directory or "/", target=DOCKER_DIRECTORY, is_read_only=True, is_nonrecursive=True)
    return mount, f"unix://{DOCKER_DIRECTORY}/{name}"


def find_mesh_network_name(command: Sequence[str]) -> str:
    """The network that a plugin with this command line creates; empty for none."""
    prefix = "--mesh-network-name="
    return next((word.removeprefix(prefix) for word in command if word.startswith(prefix)), MESH_NETWORK)
