"""The options of a launch, and the arguments that each daemon gets. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, Literal, TypeVar

from weave_cli.base.constants import MESH_NETWORK, PLUGIN_CONTAINER, PROXY_CONTAINER
from weave_cli.base.settings import Settings
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.flags import DECLARED, DECLARED_OPTIONS, Flag
from weave_cli.net.ipam_init import choose_ipam_init
from weave_cli.net.proxy_listeners import parse_listen_address

if TYPE_CHECKING:
    from weave_cli.net.join_token import Token

T = TypeVar("T")

Component = Literal["router", "plugin", "proxy"]
#: In start order: the plugin needs the router's default subnet.
COMPONENTS: Final[tuple[Component, ...]] = ("router", "proxy", "plugin")


@dataclass(frozen=True, kw_only=True)
class LaunchOptions:
    """The command line of a launch: the options that only the command has, and those of the daemons."""

    daemon_values: Mapping[str, str | int] = field(default_factory=dict)
    """The daemons' options that were given, by flag. A switch has the value True."""
    has_empty_host: bool = False
    """Whether --host was given without an address, which otherwise counts as omitting it."""
    peers: tuple[str, ...] = ()
    no_restart: bool = False
    wait: float | None = None
    plugin: bool | None = None
    proxy: bool | None = None
    unset: frozenset[str] = frozenset()
    """Stored flags and variables to remove."""
    password: str | None = field(default=None, repr=False)
    password_file: tuple[str, ...] = ()
    encrypt: bool = False
    token: Token | None = None
    listen: tuple[str, ...] = ()
    no_detect_tls: bool = False
    tls: bool = False
    tlsverify: bool = False
    tlscacert: str | None = None
    tlscert: str | None = None
    tlskey: str | None = None

    @property
    def has_password(self) -> bool:
        return bool(self.password or self.password_file)

    def list_switched(self, settings: Settings) -> dict[Component, bool]:
        """Return the daemons that an option or variable turns on or off."""
        switches: dict[Component, bool | None] = {
            "plugin": settings.wants_plugin and self.plugin,
            "proxy": settings.wants_proxy and self.proxy,
        }
        return {name: is_on for name, is_on in switches.items() if is_on is not None}

    def get(self, flag: Flag[T]) -> T | None:
        """Return the value of a daemon's option, or None if it was not given."""
        return flag.get(self.daemon_values) if self.has(flag) else None

    def has(self, flag: Flag[Any]) -> bool:
        """Return whether a daemon's option was given."""
        assert flag in DECLARED, f"{flag} is not declared"
        return flag in self.daemon_values

    def apply_to(self, settings: Settings) -> Settings:
        """Return the settings with the options that override variables."""
        return replace(
            settings,
            port=self.get(flags.PORT) or settings.port,
            mtu_bytes=self.get(flags.MTU) or settings.mtu_bytes,
            wants_fastdp=settings.wants_fastdp and not self.has(flags.NO_FASTDP),
            status_address=self.get(flags.STATUS_ADDR) or settings.status_address,
        )


def make_launch_options(**parameters: Any) -> LaunchOptions:
    """Create the options from click's parameters, in which `--conn-limit` is named `conn_limit`."""
    values = {flag: parameters.pop(flag[2:].replace("-", "_"), None) for flag in DECLARED}
    if (count := values.pop(flags.INIT_PEER_COUNT)) is not None:
        values[flags.IPALLOC_INIT] = str(choose_ipam_init(values[flags.IPALLOC_INIT], count))
    given = {flag: value for flag, value in values.items() if _is_set(value)}
    if has_empty_host := given.get(flags.HOST) == "":
        del given[flags.HOST]
    return LaunchOptions(daemon_values=given, has_empty_host=has_empty_host, **parameters)


def _is_set(value: object) -> bool:
    """Whether an option has a value. 0 and the empty string count as values."""
    return value is not None and value is not False


@dataclass(frozen=True, kw_only=True)
class Daemon:
    """A daemon to run, in a container or as a service."""

    component: Component
    arguments: tuple[str, ...]
    """The arguments that are the same for a container and a service."""
    settings: Settings = field(repr=False)
    """The settings, with the daemon's own launch variables applied."""
    restarts: bool = True
    """Whether the daemon restarts after a crash or reboot."""
    peers: tuple[str, ...] = ()
    password: bytes | None = field(default=None, repr=False)
    certificates: Mapping[str, str] = field(default_factory=dict)
    """The absolute host paths of the proxy's TLS files, by option, such as `tlskey`."""
    network: str = ""
    """The Docker network that the plugin creates; empty for none."""
    values: Mapping[str, Any] = field(default_factory=dict)
    """The stored values that it results from. Its container or unit records them for later comparison."""

    @property
    def http_address(self) -> str:
        """The address of the router's API."""
        return self.settings.http_address


def make_daemon(
    component: Component,
    options: LaunchOptions,
    settings: Settings,
    computed: Mapping[str, object] | None = None,
) -> Daemon:
    """Describe a daemon. computed: values by flag, which take precedence over the given options."""
    values = dict(computed or {})
    for option in DECLARED_OPTIONS[component]:
        values.setdefault(option.flag, options.daemon_values.get(option.flag))
    # Always `--option=value`, because values may be empty.
    arguments = tuple(
        flag if value is True else f"{flag}={value}" for flag, value in values.items() if _is_set(value)
    )
    return Daemon(
        component=component,
        arguments=arguments,
        settings=settings,
        network=choose_default_network(options.daemon_values),
        restarts=not options.no_restart,
    )


def choose_default_network(values: Mapping[str, Any]) -> str:
    """Return the Docker network that a plugin with these options creates; empty for none."""
    return "" if flags.ONLY_NETWORKS in values else flags.MESH_NETWORK_NAME.read(values, MESH_NETWORK)


def make_router(
    options: LaunchOptions, settings: Settings, *, hostname: str, bridge_address: str | None
) -> Daemon:
    """Describe the router. bridge_address: Docker's bridge, where weaveDNS listens by default."""
    dns_address = options.get(flags.DNS_LISTEN_ADDRESS)
    follows_bridge = dns_address is None and not options.has(flags.NO_DNS)
    computed = {
        "--port": settings.port,
        "--nickname": options.get(flags.NICKNAME) or hostname,
        "--http-changes": settings.http_changes,
        "--status-addr": settings.status_address,
        "--docker-bridge": settings.docker_bridge,
        "--dns-listen-address": f"{bridge_address}:53" if follows_bridge else dns_address,
        "--dns-follows-bridge": follows_bridge,
        "--mtu": settings.mtu_bytes,
        "--no-fastdp": not settings.wants_fastdp,
    }
    return replace(make_daemon("router", options, settings, computed), peers=options.peers)


def make_proxy(options: LaunchOptions, settings: Settings) -> Daemon:
    """Describe the proxy. The options must name its addresses and certificates."""
    proxy = make_daemon("proxy", options, settings)
    arguments = (*(f"-H={address}" for address in options.listen), *proxy.arguments)
    files = {"tlscert": options.tlscert, "tlskey": options.tlskey, "tlscacert": options.tlscacert}
    has_port = any(parse_listen_address(address).path is None for address in options.listen)
    certificates = {key: path for key, path in files.items() if path and has_port}
    return replace(proxy, arguments=arguments, certificates=certificates)


def container_name(component: Component, settings: Settings) -> str:
    names = {"router": settings.router_container, "plugin": PLUGIN_CONTAINER, "proxy": PROXY_CONTAINER}
    return names[component]
