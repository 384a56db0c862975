"""Refuses the options of Docker's own drivers that restrict a network, but not a weave network. No I/O.

Only new networks are checked. A stored definition may have such an option, and must still be applied.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES


class _Option(NamedTuple):
    harmless_values: Collection[str]
    remedy: str
    is_met_by_internal: bool = True
    """Whether it restricts only traffic with the host and the outside, which an internal network lacks."""


_BRIDGE: Final = "com.docker.network.bridge"
_USE_INTERNAL: Final = "To cut containers off from the host and the outside, use --internal."
_GATEWAY_MODE: Final = _Option(("nat", "nat-unprotected"), _USE_INTERNAL)
_SOURCE_ADDRESS: Final = _Option(("",), "For all networks, set it in Docker's default-network-opts.")
_OPTIONS: Final = {
    f"{_BRIDGE}.host_binding_ipv4": _Option(
        ("0.0.0.0",), "Give each published port its address, as in '-p 127.0.0.1:8080:80'."
    ),
    f"{_BRIDGE}.enable_icc": _Option(
        TRUE_VALUES, "Use 'weave network create --isolate-containers'.", is_met_by_internal=False
    ),
    f"{_BRIDGE}.enable_ip_masquerade": _Option(TRUE_VALUES, _USE_INTERNAL),
    f"{_BRIDGE}.inhibit_ipv4": _Option(FALSE_VALUES, _USE_INTERNAL),
    f"{_BRIDGE}.gateway_mode_ipv4": _GATEWAY_MODE,
    f"{_BRIDGE}.gateway_mode_ipv6": _GATEWAY_MODE,
    "com.docker.network.host_ipv4": _SOURCE_ADDRESS,
    "com.docker.network.host_ipv6": _SOURCE_ADDRESS,
    "encrypted": _Option(
        FALSE_VALUES, "A mesh from 'weave launch --encrypt' encrypts all networks.", is_met_by_internal=False
    ),
}


def check_supported(options: Mapping[str, object], *, is_internal: bool) -> None:
    """Raise UsageError if the options ask for a restriction that the network would not have."""
    for name, option in _OPTIONS.items():
        is_met = is_internal and option.is_met_by_internal
        if name in options and not is_met and str(options[name]) not in option.harmless_values:
            raise UsageError(
                f"weave networks do not support option {name}", hint=f"Remove the option. {option.remedy}"
            )
