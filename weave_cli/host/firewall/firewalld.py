"""Put our bridges into a firewalld zone that lets containers reach each other.

Our own rules cannot do this: an iptables ACCEPT does not override a reject in firewalld's table. The zone
binding is permanent configuration, which survives reloads, restarts and reboots. It is written to the zone's
file, even if firewalld is stopped. A running firewalld is updated over D-Bus, because a reload would discard
the operator's runtime-only settings.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from xml.etree import ElementTree

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.names import BRIDGE, TUNNEL_DEVICE
from weave_cli.host.system.sysctls import read_sysctl
from weave_cli.host.system.system_bus import BusError, open_object
from weave_cli.net.networks import BRIDGE_PREFIX

#: The weave bridge, the bridges of all isolated networks (`+` is a wildcard), and the WireGuard device.
INTERFACES: Final = (BRIDGE, f"{BRIDGE_PREFIX}+", TUNNEL_DEVICE)

#: Docker creates the first for its own bridges; the second always exists. Both accept all traffic.
_DOCKER_ZONE: Final = "docker"
_TRUSTED_ZONE: Final = "trusted"
_CONFIGURATION: Final = "/etc/firewalld/firewalld.conf"
_ZONES: Final = "/etc/firewalld/zones"
_SHIPPED_ZONES: Final = "/usr/lib/firewalld/zones"
_NAME: Final = "org.fedoraproject.FirewallD1"
_OBJECT: Final = "/org/fedoraproject/FirewallD1"
_ZONE_API: Final = f"{_NAME}.zone"


def is_installed() -> bool:
    """Whether firewalld is installed, even if it is not running."""
    return on_host("/etc/firewalld").is_dir()


def accept_bridges() -> None:
    """Add our interfaces to an accepting zone, now and permanently. Those already in a zone stay there.

    Does nothing without firewalld. Raises HostError with instructions for doing it manually.
    """
    if not is_installed():
        return

    zone = _choose_zone()
    try:
        zones = read_zones(INTERFACES)
        missing = [name for name in INTERFACES if name not in zones]
        if missing:
            _edit_zone(zone, added=missing)
        with open_object(_NAME, _OBJECT) as firewalld:
            if firewalld is not None:
                for name in INTERFACES:
                    if not firewalld.call(_ZONE_API, "getZoneOfInterface", name):
                        firewalld.call(_ZONE_API, "addInterface", zones.get(name, zone), name)
    except (OSError, SyntaxError, BusError) as error:  # a ParseError is a SyntaxError
        raise _failure(f"add the weave bridges to firewalld's zone {zone}", "add", zone, error) from error


def _choose_zone() -> str:
    return _DOCKER_ZONE if on_host(f"{_ZONES}/{_DOCKER_ZONE}.xml").exists() else _TRUSTED_ZONE


def list_incomplete_files() -> list[str]:
    """Return the zone's file if `accept_bridges` would add interfaces to it."""
    # A removed package leaves its files in /etc behind.
    if not (is_installed() and on_host(_SHIPPED_ZONES).is_dir()):
        return []
    with suppress(OSError):  # `accept_bridges` adds nothing if it cannot read a zone
        if len(read_zones(INTERFACES)) < len(INTERFACES):
            return [f"{_ZONES}/{_choose_zone()}.xml"]
    return []


def release_bridges() -> None:
    """Undo `accept_bridges`. Raises HostError with instructions for doing it manually."""
    bindings = list_bindings()
    if not bindings:
        return

    zone = bindings[0][0]
    try:
        for zone in dict.fromkeys(zone for zone, _ in bindings):
            _edit_zone(zone, removed=INTERFACES)
        with open_object(_NAME, _OBJECT) as firewalld:
            if firewalld is not None:
                for zone, name in bindings:
                    if firewalld.call(_ZONE_API, "getZoneOfInterface", name) == zone:
                        firewalld.call(_ZONE_API, "removeInterface", zone, name)
    except (OSError, SyntaxError, BusError) as error:
        action = f"remove the weave bridges from firewalld's zone {zone}"
        raise _failure(action, "remove", zone, error) from error


def list_bindings() -> Sequence[tuple[str, str]]:
    """Return the (zone, interface) pairs that `release_bridges` removes."""
    if not is_installed():
        return ()

    zones = read_zones(INTERFACES)
    return [(zone, name) for name, zone in zones.items() if zone in (_DOCKER_ZONE, _TRUSTED_ZONE)]


def find_zone(device: str) -> str:
    """Return the zone that currently applies to the device; empty if firewalld does not respond."""
    with suppress(BusError), open_object(_NAME, _OBJECT) as firewalld:
        if firewalld is not None:
            zone = firewalld.call(_ZONE_API, "getZoneOfInterface", device)
            return str(zone or firewalld.call(_NAME, "getDefaultZone"))
    return ""


def is_used_by_docker(docker_bridge: str) -> bool:
    """Whether Docker adds new bridges to its zone, judging by that zone and by its default bridge.

    Docker does not if it has started before firewalld, or has failed to create the zone.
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


def _failure(action: str, verb: str, zone: str, error: Exception) -> HostError:
    options = " ".join(f"--{verb}-interface={name}" for name in INTERFACES)
    return HostError(
        f"cannot {action}: {error}",
        hint=f"Run: firewall-cmd --permanent --zone={zone} {options}; firewall-cmd --reload",
        code=Code.FIREWALL,
    )


def read_zones(interfaces: Sequence[str]) -> dict[str, str]:
    """Map each of the interfaces that is in a zone to that zone."""
    zones: dict[str, str] = {}
    for path in sorted(on_host(_ZONES).glob("*.xml")):
        try:
            entries = ElementTree.parse(path).getroot().findall("interface")
        except ElementTree.ParseError:
            continue  # firewalld also ignores such a file
        names = [entry.get("name", "") for entry in entries]
        zones.update({name: path.stem for name in names if name in interfaces})
    return zones


def _edit_zone(zone: str, *, added: Sequence[str] = (), removed: Sequence[str] = ()) -> None:
    """Change the interfaces in a zone's file. Raises OSError or ParseError."""
    path, shipped = (on_host(f"{directory}/{zone}.xml") for directory in (_ZONES, _SHIPPED_ZONES))
    root = ElementTree.parse(path if path.exists() else shipped).getroot()
    for entry in root.findall("interface"):
        if entry.get("name") in removed:
            root.remove(entry)
    for name in added:
        ElementTree.SubElement(root, "interface", name=name)
    ElementTree.indent(root)
    replace_file(path, ElementTree.tostring(root, encoding="utf-8", xml_declaration=True) + b"\n", mode=0o644)
    if removed and shipped.exists():
        ours, theirs = (ElementTree.canonicalize(from_file=file, strip_text=True) for file in (path, shipped))
        if ours == theirs:
            path.unlink()  # identical to the default again
