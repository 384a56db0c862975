"""Lists everything that a router has created in the kernel, each with the command that removes it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from tests.kernel.harness.namespaces import Host

_PREFIXES = ("weave", "vethw")
#: The router sets all sysctls of a device together, so one stands for the others.
_SYSCTLS = {"weave": "ipv6/conf/{}/accept_ra", "weavebr": "ipv4/conf/{}/arp_ignore"}
#: It stands for all link-local addresses.
_LLDP_MAC = "01:80:c2:00:00:0e"


class Item(NamedTuple):
    kind: str
    device: str
    removal: str


def list_items(host: Host) -> set[Item]:
    return {item for link in _read_links(host) for item in _list_for_device(host, link)} | {
        *_list_for_host(host)
    }


def is_present(host: Host, item: Item) -> bool:
    """Much faster than listing all items."""
    if not item.device:
        return item in _list_for_host(host)
    links = (link for link in _read_links(host) if link["ifname"] == item.device)
    return any(item in _list_for_device(host, link) for link in links)


def _read_links(host: Host) -> list[dict[str, Any]]:
    return [link for link in _read(host, "ip -j -d address") if link["ifname"].startswith(_PREFIXES)]


def _list_for_device(host: Host, link: dict[str, Any]) -> Iterator[Item]:
    name = link["ifname"]
    yield Item("device", name, f"ip link del {name}")
    if "UP" in link["flags"]:
        yield Item("up", name, f"ip link set {name} down")
    if "master" in link:
        yield Item("port", name, f"ip link set {name} nomaster")
        flags = link["linkinfo"]["info_slave_data"]
        if flags["isolated"]:
            yield Item("flag", name, f"ip link set {name} type bridge_slave isolated off")
        if flags["group_fwd_mask"] != "0":
            yield Item("flag", name, f"ip link set {name} type bridge_slave group_fwd_mask 0")
    if link.get("linkinfo", {}).get("info_kind") in ("vxlan", "bridge"):
        yield from _list_entries(host, link)
    for address in link["addr_info"]:
        if address["family"] == "inet":
            cidr = f"{address['local']}/{address['prefixlen']}"
            yield Item("address", name, f"ip address del {cidr} dev {name}")
    for direction in ("ingress", "egress"):
        listing = host.run(f"tc filter show dev {name} {direction}")
        for priority in re.findall(r"pref (\d+) bpf .*handle", listing):
            is_advertisements = name.startswith("veth") and priority == "30565"
            kind = "advertisement filter" if is_advertisements else "filter"
            yield Item(kind, name, f"tc filter del dev {name} {direction} pref {priority}")
    if sysctl := _SYSCTLS.get(re.sub(r"-[0-9a-f]{6}$", "", name), "").format(name):
        value = host.run(f"cat /proc/sys/net/{sysctl}").strip()
        yield Item("sysctl", name, f"sysctl -qw net/{sysctl}={int(value) ^ 1}")


def _list_entries(host: Host, link: dict[str, Any]) -> Iterator[Item]:
    name = link["ifname"]
    for entry in _read(host, f"bridge -j fdb show dev {name}"):
        if entry["mac"] == _LLDP_MAC:
            yield Item("forwarding entry", name, f"bridge fdb del {_LLDP_MAC} dev {name} self")
        elif entry["mac"] == link["address"] and "vlan" not in entry:
            table = "master" if "master" in link else "self"
            yield Item("forwarding entry", name, f"bridge fdb del {entry['mac']} dev {name} {table}")


def _list_for_host(host: Host) -> Iterator[Item]:
    for source, port in re.findall(r"src (\S+) dst \S+ proto udp dport (\d+)", host.run("ip xfrm policy")):
        target = "::/0" if ":" in source else "0.0.0.0/0"
        yield Item(
            "policy", "", f"ip xfrm policy del src {source} dst {target} proto udp dport {port} dir in"
        )
    for program in ("iptables", "ip6tables"):
        for table in ("filter", "nat", "raw", "mangle"):
            if "-A " in host.run(f"{program} -w -t {table} -S"):
                yield Item("firewall", "", f"{program} -w -t {table} -F")
    for rule in _read(host, "ip -j rule"):
        if rule.get("table") not in ("local", "main", "default"):
            yield Item("routing rule", "", f"ip rule del priority {rule['priority']}")
    for route in _read(host, "ip -4 -j route show table all"):
        table = route.get("table", "main")
        if route.get("dev", "").startswith("weave") and table != "local":
            yield Item("route", "", f"ip route del {route['dst']} dev {route['dev']} table {table}")


def _read(host: Host, command: str) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = json.loads(host.run(command))
    return rows
