"""Put our bridges into a firewalld zone that lets containers reach each other.

Our own rules cannot do this: an iptables ACCEPT does not override a reject in firewalld's table. The zone
binding is permanent configuration, which survives reloads, restarts and reboots. It is written to the zone's
file, even if firewalld is stopped. A running firewalld is updated over D-Bus, because a reload would discard
the operator's runtime-only settings.
"""

from __future__ import annotations

import re
import stat
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final
from xml.etree import ElementTree

from weave_cli.base.atomic_files import replace_file, rewrite_file
from weave_cli.base.constants import BRIDGE, TUNNEL_DEVICE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.host_text import read_host_text
from weave_cli.host.firewall import zone_files
from weave_cli.host.system import own_files
from weave_cli.host.system.sysctls import read_sysctl
from weave_cli.host.system.system_bus import BusError, open_object
from weave_cli.net.networks import BRIDGE_PREFIX

_NETWORK_BRIDGES: Final = f"{BRIDGE_PREFIX}+"  # `+` is a wildcard
#: The weave bridge, the bridges of all isolated networks, and the WireGuard device.
INTERFACES: Final = (BRIDGE, _NETWORK_BRIDGES, TUNNEL_DEVICE)

#: Docker creates the first for its own bridges; the second always exists. Both accept all traffic.
_DOCKER_ZONE: Final = "docker"
_TRUSTED_ZONE: Final = "trusted"
_CONFIGURATION: Final = "/etc/firewalld/firewalld.conf"
_ZONES: Final = "/etc/firewalld/zones"
_SHIPPED_ZONES: Final = "/usr/lib/firewalld/zones"
#: The zone and the interface of each binding that we have added. A comment in the zone's file would be lost
#: whenever firewalld writes that file.
_RECORD: Final = "/etc/firewalld/weave-interfaces"
_NAME: Final = "org.fedoraproject.FirewallD1"
_OBJECT: Final = "/org/fedoraproject/FirewallD1"
_ZONE_API: Final = f"{_NAME}.zone"


def _is_installed() -> bool:
    """Whether firewalld has its usual files, or is running. A removed package leaves /etc/firewalld."""
    return on_host("/etc/firewalld").is_dir() and (
        on_host(_SHIPPED_ZONES).is_dir() or bool(find_zone(BRIDGE))
    )


def accept_bridges() -> None:
    """Add our interfaces to an accepting zone, now and permanently. Those already in a zone stay there.

    Does nothing without firewalld. Raises HostError with instructions for doing it manually.
    """
    if not _is_installed():
        return

    zone = _choose_zone()
    try:
        zones = read_zones(INTERFACES)
        missing = [name for name in INTERFACES if name not in zones]
        if missing:
            _write_record([*list_bindings(), *((zone, name) for name in missing)])
            _edit_zone(zone, zone_files.add_interfaces, missing)
        with open_object(_NAME, _OBJECT) as firewalld:
            if firewalld is not None:
                for name in INTERFACES:
                    if not firewalld.call(_ZONE_API, "getZoneOfInterface", name):
                        firewalld.call(_ZONE_API, "addInterface", zones.get(name, zone), name)
    except (OSError, SyntaxError, BusError) as error:  # a ParseError is a SyntaxError
        action = f"add the weave bridges to firewalld's zone {zone}"
        raise _failure(action, "add", zone, INTERFACES, error) from error


def _write_record(bindings: Sequence[tuple[str, str]]) -> None:
    lines = "".join(f"{zone} {name}\n" for zone, name in bindings)
    own_files.write_public_file(on_host(_RECORD), own_files.HEADER + lines)


def _choose_zone() -> str:
    return _DOCKER_ZONE if on_host(f"{_ZONES}/{_DOCKER_ZONE}.xml").exists() else _TRUSTED_ZONE


def list_incomplete_files() -> list[str]:
    """Return the zone's file if `accept_bridges` would add interfaces to it."""
    if not _is_installed():
        return []
    with suppress(OSError):  # `accept_bridges` adds nothing if it cannot read a zone
        if len(read_zones(INTERFACES)) < len(INTERFACES):
            return [f"{_ZONES}/{_choose_zone()}.xml"]
    return []


def release_bridges() -> None:
    """Undo `accept_bridges`. Raises HostError with instructions for doing it manually."""
    bindings = list_bindings()
    for zone in dict.fromkeys(zone for zone, _ in bindings):
        _release(zone, [name for bound_zone, name in bindings if bound_zone == zone])
    for file in list_files():
        with suppress(OSError):  # a read-only /etc; the bindings that it lists are gone
            on_host(file).unlink()


def _release(zone: str, names: Sequence[str]) -> None:
    try:
        _edit_zone(zone, zone_files.remove_interfaces, names)
        with open_object(_NAME, _OBJECT) as firewalld:
            if firewalld is not None:
                for name in names:
                    if firewalld.call(_ZONE_API, "getZoneOfInterface", name) == zone:
                        firewalld.call(_ZONE_API, "removeInterface", zone, name)
    except (OSError, SyntaxError, BusError) as error:
        action = f"remove the weave bridges from firewalld's zone {zone}"
        raise _failure(action, "remove", zone, names, error) from error


def list_bindings() -> Sequence[tuple[str, str]]:
    """Return the (zone, interface) pairs that `release_bridges` removes: ours, but not the operator's."""
    zones = read_zones(INTERFACES)
    bindings = [(zone, name) for name, zone in zones.items() if zone in (_DOCKER_ZONE, _TRUSTED_ZONE)]
    if own_files.is_ours(_RECORD):
        recorded = read_host_text(on_host(_RECORD)).splitlines()
        return [(zone, name) for zone, name in bindings if f"{zone} {name}" in recorded]
    # Up to 0.10.1, there was no record, and the bridge was added together with the wildcard.
    return [(zone, name) for zone, name in bindings if name != BRIDGE or zone == zones.get(_NETWORK_BRIDGES)]


def list_files() -> list[str]:
    """Return the file that `release_bridges` removes."""
    return [_RECORD] if own_files.is_ours(_RECORD) else []


def find_zone(device: str) -> str:
    """Return the zone that currently applies to the device; empty if firewalld does not respond."""
    with suppress(BusError), open_object(_NAME, _OBJECT) as firewalld:
        if firewalld is not None:
            zone = firewalld.call(_ZONE_API, "getZoneOfInterface", device)
            return str(zone or firewalld.call(_NAME, "getDefaultZone"))
    return ""


def is_used_by_docker(docker_bridge: str) -> bool:
    """Whether Docker adds new bridges to its zone, judging by that zone and by its default bridge.

    Docker does not if it has failed to create the zone or, up to 29.9, has started before firewalld.
    """
    with suppress(BusError), open_object(_NAME, _OBJECT) as firewalld:
        if firewalld is not None and _DOCKER_ZONE in firewalld.call(_ZONE_API, "getZones"):
            return bool(firewalld.call(_ZONE_API, "getZoneOfInterface", docker_bridge))
    return False


def drops_bridged_ipv6() -> bool:
    """Whether firewalld's reverse path filter drops bridged IPv6, for which the host has no route."""
    if read_sysctl("bridge/bridge-nf-call-ip6tables") != "1" or not find_zone(BRIDGE):
        return False
    with suppress(OSError):
        text = on_host(_CONFIGURATION).read_text(errors="replace")
        return not re.search(r"(?mi)^\s*IPv6_rpfilter\s*=\s*(no|false)\s*$", text)
    return True  # the default


def _failure(action: str, verb: str, zone: str, names: Sequence[str], error: Exception) -> HostError:
    options = " ".join((f"--zone={zone}", *(f"--{verb}-interface={name}" for name in names)))
    return HostError(
        f"cannot {action}: {error}",
        hint=f"Run: firewall-cmd --permanent {options}; firewall-cmd {options}",
        code=Code.FIREWALL,
    )


def read_zones(interfaces: Sequence[str]) -> dict[str, str]:
    """Map each of the interfaces that is in a zone to that zone."""
    zones: dict[str, str] = {}
    for path in sorted(on_host(_ZONES).glob("*.xml")):
        try:
            names = zone_files.list_interfaces(path.read_bytes())
        except ElementTree.ParseError:
            continue  # firewalld also ignores such a file
        zones.update({name: path.stem for name in names if name in interfaces})
    return zones


def _edit_zone(zone: str, edit: Callable[[bytes, Sequence[str]], bytes], names: Sequence[str]) -> None:
    """Change the interfaces in a zone's file. Raises OSError or SyntaxError."""
    own = f"{_ZONES}/{zone}.xml"
    path, shipped = on_host(real_host_path(own)), on_host(f"{_SHIPPED_ZONES}/{zone}.xml")
    content = edit((path if path.exists() else shipped).read_bytes(), names)
    is_default = shipped.exists() and zone_files.is_equivalent(content, shipped.read_bytes())
    if is_default and not on_host(own).is_symlink():
        path.unlink()
        return
    try:
        rewrite_file(path, content)
    except PermissionError:  # without CAP_CHOWN, the file cannot keep another owner
        replace_file(path, content, mode=stat.S_IMODE(path.stat().st_mode) if path.exists() else 0o644)
