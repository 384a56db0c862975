"""Finds Docker's bridges that also lead to other machines, which our rules cannot tell from containers."""

from __future__ import annotations

from typing import Final

from weave_cli.base.constants import BRIDGE
from weave_cli.host.firewall.iptables import find_backend, read_docker_bridges
from weave_cli.host.netlink.links import list_links

PROBLEM: Final = "hosts on {bridge} cannot connect to this one, because a Docker network uses that bridge"
REASON: Final = "they count as containers, which may query weaveDNS but not reach the mesh ports"
REMEDY: Final = (
    "Connect them through another interface, or recreate that network with '-d macvlan -o parent={bridge}'."
    " Its containers then cannot reach this host. If Docker created {bridge}, it deletes it with the network."
)


def list_lan_bridges() -> tuple[str, ...]:
    """Raises HostError."""
    links = list_links()
    masters = {link.master for link in links if link.is_guest and not link.name.startswith("veth")}
    names = [link.name for link in links if link.index in masters and link.name != BRIDGE]
    return read_docker_bridges(find_backend(), names) if names else ()
