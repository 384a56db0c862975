"""firewalld: the zone that our bridges are in, so that containers reach each other.

Rules of ours cannot do it: an ACCEPT of iptables does not overrule a reject in firewalld's own table. The
zone is permanent configuration, which outlives reloads, restarts and reboots. It is written into the zone's
file, also while firewalld is stopped; one that runs is told over D-Bus, as a reload would drop what the
operator has set at run time only.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.names import BRIDGE, TUNNEL_DEVICE
from weave_cli.host.system.sysctls import read_sysctl
from weave_cli.host.system.system_bus import BusError, open_object
from weave_cli.net.networks import BRIDGE_PREFIX

#: The weave bridge, those of isolated networks whenever they are made (`+` stands for the rest of a name),
#: and the tunnel to hosts with our password.
INTERFACES: Final = (BRIDGE, f"{BRIDGE_PREFIX}+", TUNNEL_DEVICE)

#: Docker makes the first one for its own bridges; the second one is on every host. Both accept everything.
_DOCKER_ZONE: Final = "docker"
_TRUSTED_ZONE: Final = "trusted"
_CONFIGURATION: Final = "/etc/firewalld/firewalld.conf"
_ZONES: Final = "/etc/firewalld/zones"
_SHIPPED_ZONES: Final = "/usr/lib/firewalld/zones"
_NAME: Final = "org.fedoraproject.FirewallD1"
_OBJECT: Final = "/org/fedoraproject/FirewallD1"
_ZONE_API: Final = f"{_NAME}.zone"


def is_installed() -> bool:
    """Does this host have firewalld, running or not?"""
    return on_host("/etc/firewalld").is_dir()


def accept_bridges() -> None:
    """Put our bridges into a zone that accepts, now and for good. What is in a zone already stays there.

    Does nothing on a host without firewalld. Raises HostError that says how to do it by hand.
    """
    if not is_installed():
        return

    zone = _DOCKER_ZONE if on_host(f"{_ZONES}/{_DOCKER_ZONE}.xml").exists() else _TRUSTED_ZONE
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
        raise _failure(f"put the weave bridges into firewalld's zone {zone}", "add", zone, error) from error


def release_bridges() -> None:
    """Take our bridges out of the zone that `accept_bridges` has chosen. Raises HostError likewise."""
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
        doing = f"take the weave bridges out of firewalld's zone {zone}"
        raise _failure(doing, "remove", zone, error) from error


def list_bindings() -> Sequence[tuple[str, str]]:
    """Zone and interface of what `release_bridges` removes."""
    if not is_installed():
        return ()

    found = read_zones(INTERFACES)
    return [(zone, name) for name, zone in found.items() if zone in (_DOCKER_ZONE, _TRUSTED_ZONE)]


def find_zone(device: str) -> str:
    """The zone that rules for this device, as firewalld has them now; empty when it does not tell."""

    with suppress(BusError), open_object(_NAME, _OBJECT) as firewalld:
        if firewalld is not None:
            zone = firewalld.call(_ZONE_API, "getZoneOfInterface", device)
            return str(zone or firewalld.call(_NAME, "getDefaultZone"))
    return ""


def drops_bridged_ipv6() -> bool:
    """Does its reverse path filter see frames between containers? The host has no route to their subnets."""
    if read_sysctl("bridge/bridge-nf-call-ip6tables") != "1" or not find_zone(BRIDGE):
        return False
    with suppress(OSError):
        text = on_host(_CONFIGURATION).read_text(errors="replace")
        return not re.search(r"(?mi)^\s*IPv6_rpfilter\s*=\s*(no|false)\s*$", text)
    return True  # the default


def _failure(doing: str, act: str, zone: str, problem: Exception) -> HostError:
    words = " ".join(f"--{act}-interface={name}" for name in INTERFACES)
    return HostError(
        f"cannot {doing}: {problem}",
        hint=f"Do it by hand: firewall-cmd --permanent --zone={zone} {words}; firewall-cmd --reload",
        code=Code.FIREWALL,
    )


def read_zones(interfaces: Sequence[str]) -> dict[str, str]:
    """The zone of each of the interfaces that has one."""
    from xml.etree import ElementTree  # slow to import, and few hosts have firewalld

    found: dict[str, str] = {}
    for path in sorted(on_host(_ZONES).glob("*.xml")):
        try:
            entries = ElementTree.parse(path).getroot().findall("interface")
        except ElementTree.ParseError:
            continue  # firewalld ignores such a file, too
        names = [entry.get("name", "") for entry in entries]
        found.update({name: path.stem for name in names if name in interfaces})
    return found


def _edit_zone(zone: str, *, added: Sequence[str] = (), removed: Sequence[str] = ()) -> None:
    """Change the interfaces in a zone's file. Raises OSError or ParseError."""
    from xml.etree import ElementTree

    path, shipped = (on_host(f"{directory}/{zone}.xml") for directory in (_ZONES, _SHIPPED_ZONES))
    root = ElementTree.parse(path if path.exists() else shipped).getroot()
    for entry in root.findall("interface"):
        if entry.get("name") in removed:
            root.remove(entry)
    for name in added:
        ElementTree.SubElement(root, "interface", name=name)
    ElementTree.indent(root)
    new = path.with_name(f".{path.name}.new")  # the whole file or nothing, at any moment
    new.write_bytes(ElementTree.tostring(root, encoding="utf-8", xml_declaration=True) + b"\n")
    new.replace(path)
    if removed and shipped.exists():
        ours, theirs = (ElementTree.canonicalize(from_file=one, strip_text=True) for one in (path, shipped))
        if ours == theirs:
            path.unlink()  # as it was before we added ours
