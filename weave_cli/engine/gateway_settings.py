"""Compares docker_gwbridge with the settings that the engine gives a new bridge network. No I/O.

Docker applies `default-network-opts` to networks that are created through its API, but not to the gateway
bridge that it creates itself. No other setting needs comparing: each applies either to every bridge, like
`userland-proxy`, or only to docker0, like `mtu`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import TYPE_CHECKING, Final, NamedTuple

from weave_cli import __version__
from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, LABEL, MTU_OPTION
from weave_cli.base.escaping import join_words
from weave_cli.base.go_booleans import TRUE_VALUES

if TYPE_CHECKING:
    from weave_cli.engine.api_types import NetworkDetails

NAME_OPTION: Final = "com.docker.network.bridge.name"
BINDING_OPTION: Final = "com.docker.network.bridge.host_binding_ipv4"
ICC_OPTION: Final = "com.docker.network.bridge.enable_icc"
_MASQUERADE_OPTION: Final = "com.docker.network.bridge.enable_ip_masquerade"
_IPV4_OPTION: Final = "com.docker.network.enable_ipv4"
IPV6_OPTION: Final = "com.docker.network.enable_ipv6"
_INHIBIT_OPTION: Final = "com.docker.network.bridge.inhibit_ipv4"

#: Marks a bridge that replaced the operator's to add IPv6, and that `weave reset` restores.
REPLACED_LABEL: Final = f"{LABEL}.replaced"

_SET_BY_DOCKER: Final = {NAME_OPTION: DOCKER_GATEWAY_BRIDGE, ICC_OPTION: "false", _MASQUERADE_OPTION: "true"}

#: The options that affect outbound traffic or published ports, with the values that apply if they are absent.
_BUILT_IN: Final = {
    BINDING_OPTION: "0.0.0.0",
    MTU_OPTION: "1500",
    _MASQUERADE_OPTION: "true",
    IPV6_OPTION: "false",
    "com.docker.network.bridge.gateway_mode_ipv4": "nat",
    "com.docker.network.bridge.gateway_mode_ipv6": "nat",
    _INHIBIT_OPTION: "false",
    "com.docker.network.bridge.trusted_host_interfaces": "",
    "com.docker.network.host_ipv4": "",
    "com.docker.network.host_ipv6": "",
}
STANDARD_MTU: Final = int(_BUILT_IN[MTU_OPTION])


class Creator(Enum):
    DOCKER = auto()
    WEAVE = auto()
    OPERATOR = auto()


class Difference(NamedTuple):
    """An option of the bridge, its value, and the value that it should have."""

    option: str
    actual: str
    wanted: str


class HostSettings(NamedTuple):
    """What the bridge must follow."""

    defaults: Mapping[str, str]
    """The engine's `default-network-opts` for bridges."""
    uplink_mtu: int


def find_creator(bridge: NetworkDetails) -> Creator:
    """Tell from an inspected bridge who created it. A swarm's bridge counts as Docker's."""
    labels = bridge.get("Labels") or {}
    if LABEL in labels and REPLACED_LABEL not in labels:
        return Creator.WEAVE
    # `docker network create` always sends IPAM options, even if there are none.
    has_ipam_options = bridge.get("IPAM", {}).get("Options") is not None
    is_customized = labels or has_ipam_options or bridge.get("EnableIPv6") or bridge.get("Internal")
    return Creator.OPERATOR if is_customized or read_options(bridge) != _SET_BY_DOCKER else Creator.DOCKER


def read_options(bridge: NetworkDetails) -> dict[str, str]:
    """Return the driver options, except the two that newer engines list for every network."""
    options = bridge.get("Options") or {}
    return {key: value for key, value in options.items() if key not in (_IPV4_OPTION, IPV6_OPTION)}


def list_routed_subnets(bridge: NetworkDetails) -> list[str]:
    """Return the subnets whose containers reach other machines through this host."""
    pools = bridge.get("IPAM", {}).get("Config") or ()
    has_other_gateway = any("DefaultGatewayIPv4" in (pool.get("AuxiliaryAddresses") or ()) for pool in pools)
    if (
        bridge.get("Internal")
        or has_other_gateway
        or read_options(bridge).get(_INHIBIT_OPTION) in TRUE_VALUES
    ):
        return []
    return [pool["Subnet"] for pool in pools if bridge.get("EnableIPv6") or ":" not in pool["Subnet"]]


def asks_for_nat(bridge: NetworkDetails, *, ipv6: bool) -> bool:
    options = {**_BUILT_IN, **read_options(bridge)}
    mode = options[f"com.docker.network.bridge.gateway_mode_ipv{6 if ipv6 else 4}"]
    return options[_MASQUERADE_OPTION] in TRUE_VALUES and mode.startswith("nat")


def is_isolated_by_docker(bridge: NetworkDetails) -> bool:
    return read_options(bridge).get(ICC_OPTION) == "false"


def is_isolated_by_weave(bridge: NetworkDetails) -> bool:
    """Whether the bridge relies on the rules of host/firewall/gateway_isolation.py."""
    return find_creator(bridge) is Creator.WEAVE and read_options(bridge).get(ICC_OPTION) == "true"


def choose_options(settings: HostSettings, *, by_weave: bool) -> dict[str, str]:
    """Return the options with which to create the bridge. Docker adds its defaults to them.

    All weave networks share the bridge, so either weave or Docker isolates it, whatever the defaults say.
    """
    options = {NAME_OPTION: DOCKER_GATEWAY_BRIDGE, ICC_OPTION: "true" if by_weave else "false"}
    needs_mtu = MTU_OPTION not in settings.defaults and settings.uplink_mtu < STANDARD_MTU
    return {**options, MTU_OPTION: str(settings.uplink_mtu)} if needs_mtu else options


def format_creation(
    arguments: Sequence[str], options: Mapping[str, str], labels: Mapping[str, str] | None = None
) -> str:
    """Return the command that creates the bridge. Without other `labels`, it becomes weave's own."""
    labels = {LABEL: __version__} if labels is None else labels
    settings = [f"--label={key}={value}" for key, value in labels.items()]
    settings += (f"--opt={key}={value}" for key, value in options.items())
    return join_words(["docker", "network", "create", *arguments, *settings, DOCKER_GATEWAY_BRIDGE])


def list_differences(bridge: NetworkDetails, settings: HostSettings) -> list[Difference]:
    """Return where the bridge departs from the settings. Options that the operator gave it take priority."""
    own = read_options(bridge)
    actual = {**_BUILT_IN, **own}
    wanted = {**_BUILT_IN, **settings.defaults}
    if find_creator(bridge) is Creator.OPERATOR:
        wanted |= own
    if bridge.get("EnableIPv6"):  # weave may have added it for its own networks
        actual[IPV6_OPTION] = wanted[IPV6_OPTION]
    if MTU_OPTION not in settings.defaults:
        wanted[MTU_OPTION] = str(min(parse_mtu(actual[MTU_OPTION]), settings.uplink_mtu))
        actual[MTU_OPTION] = str(parse_mtu(actual[MTU_OPTION]))
    return [
        Difference(option, actual[option], wanted[option])
        for option in _BUILT_IN
        if actual[option] != wanted[option]
    ]


def parse_mtu(text: str) -> int:
    """Docker uses the standard MTU for 0 and for negative values."""
    return (int(text) if text.isdecimal() else 0) or STANDARD_MTU
