"""The options of a launch, and what each daemon gets of them. No I/O.

Options are stored in one place only: the command line of the container or systemd unit.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Literal

from weave_cli.base.names import PLUGIN_CONTAINER, PROXY_CONTAINER
from weave_cli.base.settings import Settings

Component = Literal["router", "plugin", "proxy"]


@dataclass(frozen=True, kw_only=True)
class LaunchOptions:
    """Named as on the command line; `weave help launch` explains them. None if not given."""

    log_level: str | None = None
    no_restart: bool = False
    wait: float | None = None
    # These override variables.
    port: int | None = None
    mtu: int | None = None
    no_fastdp: bool = False
    status_addr: str | None = None
    plugin: bool = True
    proxy: bool = True
    password: str | None = field(default=None, repr=False)
    # Router
    peers: tuple[str, ...] = ()
    resume: bool = False
    name: str | None = None
    nickname: str | None = None
    host: str | None = None
    no_discovery: bool = False
    conn_limit: int | None = None
    min_protocol_version: int | None = None
    password_file: tuple[str, ...] = ()
    trusted_subnets: str | None = None
    ipalloc_range: str | None = None
    ipalloc_default_subnet: str | None = None
    ipalloc_init: str | None = None
    ipv6: bool = False
    ipv6_subnet: str | None = None
    no_dns: bool = False
    dns_listen_address: str | None = None
    dns_allow_recursion: str | None = None
    dns_domain: str | None = None
    dns_ttl: int | None = None
    metrics_addr: str | None = None
    # Plugin
    mesh_network_name: str | None = None
    no_multicast_route: bool = False
    # Proxy
    listen: tuple[str, ...] = ()
    without_dns: bool = False
    no_default_ipalloc: bool = False
    no_rewrite_hosts: bool = False
    rewrite_inspect: bool = False
    hostname_from_label: str | None = None
    hostname_match: str | None = None
    hostname_replacement: str | None = None
    no_detect_tls: bool = False
    tls: bool = False
    tlsverify: bool = False
    tlscacert: str | None = None
    tlscert: str | None = None
    tlskey: str | None = None

    def apply_to(self, settings: Settings) -> Settings:
        return replace(
            settings,
            port=self.port or settings.port,
            mtu_bytes=self.mtu or settings.mtu_bytes,
            wants_fastdp=settings.wants_fastdp and not self.no_fastdp,
            status_address=self.status_addr or settings.status_address,
            wants_plugin=settings.wants_plugin and self.plugin,
            wants_proxy=settings.wants_proxy and self.proxy,
        )


#: The options that each daemon gets as they are.
_PASSED_ON: Final[Mapping[Component, Sequence[str]]] = {
    "router": (
        "log_level", "resume", "name", "host", "no_discovery", "conn_limit", "min_protocol_version",
        "trusted_subnets", "ipalloc_range", "ipalloc_default_subnet", "ipalloc_init", "no_dns", "dns_domain",
        "dns_ttl", "metrics_addr", "ipv6", "ipv6_subnet", "dns_allow_recursion",
    ),
    "plugin": ("log_level", "mesh_network_name", "no_multicast_route"),
    "proxy": (
        "log_level", "hostname_from_label", "hostname_match", "hostname_replacement", "without_dns",
        "no_default_ipalloc", "no_rewrite_hosts", "no_multicast_route", "rewrite_inspect",
    ),
}  # fmt: skip

#: Prefixes of the arguments that a container or a unit adds for itself.
_ADDED: Final = (
    "--password-file=", "--resolv-conf=", "--state-dir=", "--journal=", "--http-addr=", "--control-socket=",
    "--follow-host-names",
)  # fmt: skip


@dataclass(frozen=True, kw_only=True)
class Daemon:
    """A daemon to run, in a container or as a service."""

    component: Component
    arguments: tuple[str, ...]
    """Those that are the same in both."""
    http_address: str
    """Of the router's API."""
    restarts: bool = True
    """Whether it starts again after a crash or reboot."""
    peers: tuple[str, ...] = ()
    password: bytes | None = field(default=None, repr=False)
    certificates: Mapping[str, str] = field(default_factory=dict)
    """For the proxy's TCP ports: option, such as `tlskey` -> absolute path on the host."""


def make_daemon(component: Component, options: LaunchOptions, settings: Settings, **more: object) -> Daemon:
    """more: further options of the daemon. All are written `--option=value`, because values may be empty."""
    values = more | {name: getattr(options, name) for name in _PASSED_ON[component]}
    arguments = tuple(
        f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}")
        for name, value in values.items()
        if value is not None and value is not False
    )
    return Daemon(
        component=component,
        arguments=arguments,
        http_address=settings.http_address,
        restarts=not options.no_restart,
    )


def make_router(
    options: LaunchOptions, settings: Settings, *, hostname: str, bridge_address: str | None
) -> Daemon:
    """bridge_address: that of Docker's bridge, where weaveDNS listens by default."""
    follows_bridge = not options.no_dns and options.dns_listen_address is None
    router = make_daemon(
        "router",
        options,
        settings,
        port=settings.port,
        nickname=options.nickname or hostname,
        http_changes=settings.http_changes,
        status_addr=settings.status_address,
        docker_bridge=settings.docker_bridge,
        dns_listen_address=f"{bridge_address}:53" if follows_bridge else options.dns_listen_address,
        dns_follows_bridge=follows_bridge,
        mtu=settings.mtu_bytes,
        no_fastdp=not settings.wants_fastdp,
    )
    return replace(router, peers=options.peers)


def parse_daemon(
    component: Component, command: Sequence[str], http_address: str, *, restarts: bool
) -> Daemon:
    """Router or plugin from the command of a container or unit of any release, without the password."""
    words = [
        "--dns-follows-bridge" if word == "--dns-address-may-come" else word  # its earlier name
        for word in command[command.index("-m") + 2 if "-m" in command else 1 :]
        if not word.startswith(_ADDED)
    ]
    return Daemon(
        component=component,
        arguments=tuple(word for word in words if word.startswith("--")),
        peers=tuple(word for word in words if not word.startswith("--")),
        http_address=http_address,
        restarts=restarts,
    )


def container_name(component: Component, settings: Settings) -> str:
    return {"router": settings.router_container, "plugin": PLUGIN_CONTAINER, "proxy": PROXY_CONTAINER}[
        component
    ]
