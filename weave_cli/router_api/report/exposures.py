"""The report's section on this host's own addresses (`weave expose`). No I/O."""

from __future__ import annotations

from typing import Final, TypedDict

DNSMASQ_FILE: Final = "/etc/dnsmasq.d/weave.conf"
#: By default, dnsmasq takes port 53 on all addresses, including those of weaveDNS.
DNSMASQ_BINDING: Final = ("bind-interfaces", "listen-address=127.0.0.1")


class ExposureStatus(TypedDict):
    """This host's presence on one network."""

    Network: str
    """The name of an isolated network; empty for the automatic one."""
    Device: str
    Addresses: list[str]
    """In CIDR notation; empty while the host has none."""
    AllowFrom: list[str]
    Domain: str
    """weaveDNS's domain, without the trailing dot; empty if the host does not resolve names here."""
    DNSServer: str
    """The address at which weaveDNS serves this network's names; empty if it does not."""
    Error: str


def name_network(exposure: ExposureStatus) -> str:
    return exposure["Network"] or "weave"


def describe_exposure(exposure: ExposureStatus) -> str:
    """Summarize an exposure in one line."""
    parts = [f"{' '.join(exposure['Addresses']) or 'no address'} on {name_network(exposure)}"]
    if exposure["DNSServer"]:
        parts.append("with DNS")
    if exposure["AllowFrom"]:
        parts.append(f"open to {' '.join(exposure['AllowFrom'])}")
    if exposure["Error"]:
        parts.append(f"failed: {exposure['Error']}")
    return ", ".join(parts)


def zone_of(exposure: ExposureStatus) -> str:
    return ".".join(filter(None, (exposure["Network"], exposure["Domain"])))


def list_dnsmasq_lines(exposure: ExposureStatus) -> list[str]:
    """Return the settings that make dnsmasq ask weaveDNS for this network, and accept private addresses."""
    zone = zone_of(exposure)
    return [f"server=/{zone}/{exposure['DNSServer']}", f"rebind-domain-ok=/{zone}/"]
