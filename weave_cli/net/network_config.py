"""Parses the options of `docker network create -o`.

    works.weave.multicast            true: containers get a route for 224.0.0.0/4
    works.weave.multicast-fallback   true: a route that yields to that one; set by `weave network create`
    works.weave.isolated             false: join the network that all `weavemesh` networks share
                                     containers: set by `weave network create --isolate-containers`
    works.weave.network              networks with the same value are one network, regardless of their IDs
    com.docker.network.driver.mtu    MTU of the containers' interfaces, in bytes

Networks of drivers `weave` and `weave:swarm` are isolated by default; those of `weavemesh` never are.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from weave_cli.base.constants import (
    GLOBAL_DRIVER,
    IP_RANGE_OPTION,
    IPV6_OPTION,
    ISOLATED_OPTION,
    MTU_OPTION,
    MULTICAST_OPTION,
    SHARED_KEY_OPTION,
    SWARM_DRIVER,
)
from weave_cli.base.errors import UsageError
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES
from weave_cli.net.container_isolation import KEY_PREFIX, isolates_containers
from weave_cli.net.network_definition import MAX_OPTIONS
from weave_cli.net.networks import derive_isolated_network

#: Definitions store it as an option of its own.
MULTICAST_FALLBACK_OPTION: Final = f"{MULTICAST_OPTION}-fallback"

_ISOLATED_DRIVERS: Final = frozenset({GLOBAL_DRIVER, SWARM_DRIVER})

_KNOWN_OPTIONS: Final = frozenset(
    {
        MULTICAST_OPTION,
        MULTICAST_FALLBACK_OPTION,
        ISOLATED_OPTION,
        SHARED_KEY_OPTION,
        MTU_OPTION,
        IPV6_OPTION,
        IP_RANGE_OPTION,
    }
)

_MIN_MTU: Final = 68  # minimum for IPv4, RFC 791
_MAX_MTU: Final = 65_535


class NetworkConfig(NamedTuple):
    """What the driver needs to know about a network to connect a container.

    `isolated_network`: its key; empty for the automatic network. `mtu`: 0 for the MTU of the bridge.
    `is_guess`: the options are not known yet, so these are the defaults.
    """

    driver: str
    has_multicast: bool = False
    isolated_network: str = ""
    mtu: int = 0
    is_guess: bool = False
    has_multicast_fallback: bool = False
    is_internal: bool = False

    @property
    def isolates_containers(self) -> bool:
        return self.isolated_network.startswith(KEY_PREFIX)

    @property
    def wants_fallback_route(self) -> bool:
        """With isolated containers, the route would send a project's multicast to the hubs instead.

        Their definitions have the option all the same, so that one command always gives one definition.
        """
        return self.has_multicast_fallback and not self.isolates_containers


def parse_config(driver: str, network_id: str, options: Mapping[str, object]) -> NetworkConfig:
    """Parse the driver options of a network.

    Ignores values that are not strings. Raises UsageError naming the invalid option and its value.
    """
    strings = {key: value for key, value in options.items() if isinstance(value, str)}
    supports_isolation = driver in _ISOLATED_DRIVERS
    text = strings.get(SHARED_KEY_OPTION, "")
    has_hubs = isolates_containers(strings) and text.startswith(KEY_PREFIX)
    is_isolated = has_hubs or _parse_flag(strings, ISOLATED_OPTION, default=supports_isolation)
    if not supports_isolation and (is_isolated or text):
        option = SHARED_KEY_OPTION if text else ISOLATED_OPTION
        raise UsageError(
            f"networks of driver {driver} do not support option {option}: they are one shared network",
            hint=f"Use driver {GLOBAL_DRIVER}.",
        )
    return NetworkConfig(
        driver=driver,
        has_multicast=_parse_flag(strings, MULTICAST_OPTION, default=False),
        isolated_network=derive_isolated_network(text or network_id).key if is_isolated else "",
        mtu=_parse_mtu(strings.get(MTU_OPTION, "")),
        has_multicast_fallback=(
            _parse_flag(strings, MULTICAST_FALLBACK_OPTION, default=False) and MULTICAST_OPTION not in strings
        ),
    )


def with_default_multicast(options: Sequence[str]) -> tuple[str, ...]:
    """Add the default to the `KEY=VALUE` options of a new network, unless they say something on multicast.

    It is also left out if a definition has no room for it.
    """
    keys = {option.partition("=")[0] for option in options}
    if keys.isdisjoint((MULTICAST_OPTION, MULTICAST_FALLBACK_OPTION)) and len(keys) < MAX_OPTIONS:
        return (*options, f"{MULTICAST_FALLBACK_OPTION}=true")
    return tuple(options)


def default_config(driver: str, network_id: str) -> NetworkConfig:
    """Return the configuration to assume for a network from another host until its options are known."""
    isolated_network = network_id if driver in _ISOLATED_DRIVERS else ""
    return NetworkConfig(driver=driver, isolated_network=isolated_network, is_guess=True)


def unknown_options(options: Mapping[str, object]) -> tuple[str, ...]:
    return tuple(sorted(options.keys() - _KNOWN_OPTIONS))


def _parse_flag(strings: Mapping[str, str], option: str, *, default: bool) -> bool:
    """Parse a boolean driver option. An absent option gives the default, an empty one means true."""
    text = strings.get(option)
    if text is None:
        return default
    if not text or text in TRUE_VALUES | FALSE_VALUES:
        return text not in FALSE_VALUES
    raise UsageError(f"invalid value of option {option}: {text!r}", hint="Use true or false.")


def _parse_mtu(text: str) -> int:
    if not text:
        return 0
    if text.isascii() and text.isdigit():
        mtu = int(text.lstrip("0")[:6] or "0")  # int() refuses thousands of digits
        if _MIN_MTU <= mtu <= _MAX_MTU:
            return mtu
    raise UsageError(
        f"invalid value of option {MTU_OPTION}: {text!r}",
        hint=f"Use a number between {_MIN_MTU} and {_MAX_MTU}.",
    )
