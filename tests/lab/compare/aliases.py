"""Names the random and allocated values of a snapshot after their owners, such as `<host1 web1 ethwe0 MAC>`.

Unlike a mask, an alias still shows if a rule or a record has the value of the wrong container.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any, Final

from tests.lab.compare.sections import Sections

_TOKEN: Final = re.compile(
    r"""(?<![0-9a-z])(
        veth\w+
        | ([0-9a-f]{2}:){5}[0-9a-f]{2}
        | f[de][0-9a-f]{2}:[0-9a-f:]*[0-9a-f]
        | \d+\.\d+\.\d+\.\d+
        | [0-9a-f]{5,}
    )(?![0-9a-z])""",
    re.VERBOSE,
)
#: Docker abbreviates its IDs to this length.
_SHORT_ID: Final = 12

Pairs = Iterator[tuple[str, str]]


class Aliases:
    def __init__(self, snapshot: dict[str, Sections], viewer: str) -> None:
        """viewer: the host whose device names count. They contain a PID, which another host may have too."""
        self._names: dict[str, str] = {}
        for title, sections in snapshot.items():
            host = title.split()[0]
            for value, name in _list_values(sections):
                if host == viewer or not value.startswith("veth"):
                    self._names.setdefault(value, f"<{host} {name}>")

    def apply(self, text: str) -> str:
        return _TOKEN.sub(lambda match: self._names.get(match[0], match[0]), text)


def _list_values(sections: Sections) -> Pairs:
    ports = {}
    for title, section in sections.items():
        if re.fullmatch(r"network \S+", title):
            yield from _name_id(section["Id"], title)
        elif re.fullmatch(r"container [^ :]+", title):
            name = re.sub(r"-[0-9a-f]{8,}$", "", title.split()[1])
            yield from _name_container(section, name)
            for device in sections.get(f"{title}: devices", ()):
                if "link_index" in device:
                    owner = f"{name} {device['ifname']}"
                    ports[device["link_index"]] = f"{owner} port"
                    yield from _name_mac(device["address"], owner)
                    yield from _name_addresses(device, owner)
    for device in sections.get("devices", ()):
        yield from _name_host_device(device, ports.get(device["ifindex"]))


def _name_container(details: dict[str, Any], name: str) -> Pairs:
    yield from _name_id(details["Id"], f"{name} ID")
    yield from _name_id(details["NetworkSettings"]["SandboxID"], f"{name} sandbox")
    for network, endpoint in details["NetworkSettings"]["Networks"].items():
        yield from _name_id(endpoint["EndpointID"], f"{name} endpoint on {network}")


def _name_id(value: str, name: str) -> Pairs:
    yield value, name
    yield value[:_SHORT_ID], f"{name}, short"


def _name_host_device(device: dict[str, Any], port: str | None) -> Pairs:
    name = device["ifname"]
    if port:
        prefix = re.sub(r"(?<=^veth)[0-9a-f]{7}$|(?<=^vethwl).*|(?<=^vethwepl).*", "", name)
        yield name, f"{port} {prefix}"
    is_weave_bridge = name == "weave" or name.startswith("weavebr-")
    if is_weave_bridge:  # its MAC address is derived from the peer name, and stays as it is
        yield from _name_addresses(device, name)
    elif device["link_type"] == "ether" and name != "eth0":
        yield from _name_mac(device["address"], port or name)


def _name_mac(mac: str, owner: str) -> Pairs:
    packed = bytes.fromhex(mac.replace(":", ""))
    yield mac, f"{owner} MAC"
    yield str(int.from_bytes(packed[:4])), f"{owner} MAC[0:4]"
    interface_id = bytes([packed[0] ^ 2]) + packed[1:3] + b"\xff\xfe" + packed[3:]
    yield from _name_address(str(ip_address(b"\xfe\x80" + bytes(6) + interface_id)), f"{owner} link-local")


def _name_addresses(device: dict[str, Any], owner: str) -> Pairs:
    for entry in device["addr_info"]:
        if entry["scope"] == "global":
            yield from _name_address(entry["local"], f"{owner} {entry['family']}")


def _name_address(text: str, name: str) -> Pairs:
    """Filters and databases hold addresses as 32-bit numbers. An IPv6 address starts with its subnet."""
    yield text, name
    packed = ip_address(text).packed
    for start in (0,) if len(packed) == 4 else (8, 12):
        yield str(int.from_bytes(packed[start : start + 4])), f"{name}[{start}:{start + 4}]"
