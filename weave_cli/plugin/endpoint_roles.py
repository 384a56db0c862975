"""Chooses an endpoint's role (net/roles.py) and the MAC address that carries it."""

from __future__ import annotations

import os
from typing import Final

from weave_cli.base.constants import make_local_mac
from weave_cli.base.errors import UsageError
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES
from weave_cli.net.roles import HUB_MAC_PREFIX, HUB_OPTION, SPOKE_MAC_PREFIX, Role, read_role
from weave_cli.plugin.protocol import CreateEndpointRequest

#: The second one catches the domain in its usual order.
_OPTION_PREFIXES: Final = ("works.weave", "weave.")


def choose_role(request: CreateEndpointRequest) -> Role:
    """Return the role of an endpoint on a network that isolates its containers.

    Raises UsageError for an invalid option, or a fixed MAC address of the other role.
    """
    for option in request.options:
        if option != HUB_OPTION and option.strip().lower().startswith(_OPTION_PREFIXES):
            raise UsageError(
                f"unknown endpoint option {option!r:.80}",
                hint=f"To make the container a hub, use {HUB_OPTION}=true.",
            )
    mac = request.mac or request.option_mac or ""
    value = request.options.get(HUB_OPTION, "true" if mac.lower().startswith(HUB_MAC_PREFIX) else "false")
    # An empty value may come from an unset variable in a Compose file, so it must not mean true.
    if value not in TRUE_VALUES | FALSE_VALUES:
        raise UsageError(f"invalid value of option {HUB_OPTION}: {value!r:.80}", hint="Use true or false.")
    role = Role.HUB if value in TRUE_VALUES else Role.SPOKE
    if mac:
        _check_fixed_mac(mac, role)
    return role


def _check_fixed_mac(mac: str, role: Role) -> None:
    if read_role(mac) is role:
        return
    prefix = f"'{SPOKE_MAC_PREFIX:x}:'"
    if role is Role.HUB:
        raise UsageError(
            f"a hub cannot have the MAC address {mac}: on this network, {prefix} marks ordinary containers",
            hint="Remove the fixed MAC address, or choose one that starts with '02:'.",
        )
    raise UsageError(
        f"only a hub can have the MAC address {mac}, because this network isolates its containers",
        hint=f"Remove the fixed MAC address, choose one that starts with {prefix}, or set {HUB_OPTION}=true.",
    )


def choose_mac(address: int, last_mac: str, role: Role) -> str:
    """Return a restarted container's last MAC address, so that ARP caches stay valid, or else a random one.

    It must not follow from the IP address: a container that is recreated from its `docker inspect` data keeps
    its MAC address, and its IP address goes to another container.

    It ends with two bytes of the IP address. Any other `last_mac` is part of a container's settings, and
    Docker would have sent it if that container were the one starting.

    Docker does not let a plugin replace a MAC address from the settings, so a copy of a running container has
    the same one. Before Docker 29, a duplicate is also possible if the plugin mistakes a starting container
    for a recreated one that still has its original IP address. `weave doctor` finds duplicates on all hosts.
    """
    suffix = address.to_bytes(4, "big")[2:]
    if last_mac.endswith(suffix.hex(":")) and role in (Role.NONE, read_role(last_mac)):
        return last_mac
    if role is Role.SPOKE:
        return (bytes([SPOKE_MAC_PREFIX]) + os.urandom(3) + suffix).hex(":")
    return make_local_mac(os.urandom(4) + suffix).hex(":")
