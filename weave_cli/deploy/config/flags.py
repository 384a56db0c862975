"""The daemons' launch options by flag, and typed names for those that commands read. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Generic, TypeVar

from weave_cli.daemon.options import list_launch_options
from weave_cli.daemon.plugin_options import PluginOptions
from weave_cli.daemon.proxy_options import ProxyOptions
from weave_cli.daemon.router_options import RouterOptions

T = TypeVar("T")

#: The declared options that `weave launch` accepts for each daemon.
DECLARED_OPTIONS: Final = {
    "router": list_launch_options(RouterOptions),
    "plugin": list_launch_options(PluginOptions),
    "proxy": list_launch_options(ProxyOptions),
}
DECLARED: Final = {option.flag: option for options in DECLARED_OPTIONS.values() for option in options}


class Flag(str, Generic[T]):
    """An option's name, as on the command line and in config.json. A switch is True, or absent."""

    def get(self, values: Mapping[str, Any]) -> T | None:
        return values.get(self)

    def read(self, values: Mapping[str, Any], default: T) -> T:
        value = self.get(values)
        return default if value is None else value


ALLOW_FROM: Final = Flag[str]("--allow-from")
CONTAINER_NAME: Final = Flag[str]("WEAVE_CONTAINER_NAME")
DNS_ALLOW_RECURSION: Final = Flag[str]("--dns-allow-recursion")
DNS_DOMAIN: Final = Flag[str]("--dns-domain")
DNS_LISTEN_ADDRESS: Final = Flag[str]("--dns-listen-address")
HOST: Final = Flag[str]("--host")
INIT_PEER_COUNT: Final = Flag[int]("--init-peer-count")
IPALLOC_DEFAULT_SUBNET: Final = Flag[str]("--ipalloc-default-subnet")
IPALLOC_INIT: Final = Flag[str]("--ipalloc-init")
IPALLOC_RANGE: Final = Flag[str]("--ipalloc-range")
IPV6: Final = Flag[bool]("--ipv6")
IPV6_SUBNET: Final = Flag[str]("--ipv6-subnet")
LISTEN: Final = Flag[Sequence[str]]("-H")
MESH_NETWORK_NAME: Final = Flag[str]("--mesh-network-name")
MIN_PROTOCOL_VERSION: Final = Flag[int]("--min-protocol-version")
MTU: Final = Flag[int]("--mtu")
NAME: Final = Flag[str]("--name")
NICKNAME: Final = Flag[str]("--nickname")
NO_DETECT_TLS: Final = Flag[bool]("--no-detect-tls")
NO_DNS: Final = Flag[bool]("--no-dns")
NO_FASTDP: Final = Flag[bool]("--no-fastdp")
NO_MULTICAST_ROUTE: Final = Flag[bool]("--no-multicast-route")
NO_RESTART: Final = Flag[bool]("--no-restart")
ONLY_NETWORKS: Final = Flag[str]("--only-networks")
PORT: Final = Flag[int]("--port")
RESUME: Final = Flag[bool]("--resume")
STATUS_ADDR: Final = Flag[str]("--status-addr")
TLSCERT: Final = Flag[str]("--tlscert")
TLSVERIFY: Final = Flag[bool]("--tlsverify")
TRUSTED_SUBNETS: Final = Flag[str]("--trusted-subnets")
