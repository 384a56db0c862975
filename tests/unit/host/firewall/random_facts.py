"""Random firewall facts, and the part of them that a command knows while the router is stopped."""

from __future__ import annotations

from typing import Any

from hypothesis import strategies as st

from weave_cli.host.firewall.facts import Exposure, FirewallFacts, IsolatedExposure
from weave_cli.net.addresses import Cidr, Cidr6


def _tuples(items: st.SearchStrategy[Any], **options: Any) -> st.SearchStrategy[tuple[Any, ...]]:
    return st.lists(items, max_size=3, **options).map(tuple)


_CIDRS = st.one_of(
    st.builds(Cidr, st.integers(1 << 24, 223 << 24), st.integers(1, 32)),
    st.builds(Cidr6, st.integers(0x2000 << 112, 0xFE00 << 112), st.integers(1, 128)),
)
_SOURCES = _tuples(_CIDRS.map(lambda cidr: cidr.subnet) | st.sampled_from([Cidr(0, 0), Cidr6(0, 0)]))
_BRIDGES = st.sampled_from(["docker0", "docker_gwbridge", "weave", "br-0123456789ab", "lan0"])
_DNS_ADDRESSES = st.sampled_from(["172.17.0.1", "192.168.7.1"])
_EXPOSURE_DEVICES = st.sampled_from(["weaveex-000001", "weaveex-000002"])

#: The router's settings that commands recover from its rules.
RECORDED = {
    "mesh_port": st.integers(1, 65533),
    "mesh_address": st.sampled_from([None, "::", "0.0.0.0", "10.0.0.1", "fd00::1", "fe80::1%eth0"]),
    "dns_listen_address": st.just("") | _DNS_ADDRESSES,
    "uses_spare_dns_port": st.booleans(),
    "network_subnets": _tuples(_CIDRS.map(lambda cidr: cidr.subnet)),
    "clear_sources": st.none() | _SOURCES,
    "peer_sources": _SOURCES,
    "isolated_exposures": _tuples(
        st.builds(IsolatedExposure, _EXPOSURE_DEVICES, _CIDRS, _SOURCES), unique_by=lambda entry: entry.host
    ),
}
#: What commands take from their own settings, or read from the host.
KNOWN_TO_COMMANDS = {
    "docker_bridge": _BRIDGES,
    "control_address": st.sampled_from(["", "127.0.0.1:6784", "127.0.0.2:7000", "0.0.0.0:6784"]),
    "exposures": _tuples(st.builds(Exposure, _CIDRS, st.booleans(), _SOURCES)),
    "routed": _tuples(_CIDRS.map(lambda cidr: cidr.subnet)),
    "docker_bridges": _tuples(_BRIDGES),
    "foreign_bridges": _tuples(st.sampled_from(["br-lan", "br-dmz"])),
    "has_attached_bridge": st.booleans(),
    "has_br_netfilter": st.booleans(),
    "filters_bridges": st.booleans(),
    "guards_gateway": st.booleans(),
    "has_mangle": st.booleans(),
    "has_reject": st.booleans(),
}
#: Commands remove the chains WEAVE-DNS and WEAVE-DNS-OUT, which lead to a weaveDNS that is not running. They
#: also remove the exceptions for sleeve, which end with their connections.
LOST = {
    "dns_address": st.just("") | _DNS_ADDRESSES,
    "former_dns_addresses": _tuples(_DNS_ADDRESSES),
    "spare_dns_addresses": _tuples(_DNS_ADDRESSES),
    "sleeve_senders": _tuples(
        st.tuples(st.sampled_from(["203.0.113.9", "2001:db8::9"]), st.integers(1, 65535))
    ),
}


def firewall_facts(**others: st.SearchStrategy[Any]) -> st.SearchStrategy[FirewallFacts]:
    return st.builds(FirewallFacts, **RECORDED, **KNOWN_TO_COMMANDS, **others)


def as_known_to_commands(facts: FirewallFacts) -> FirewallFacts:
    return FirewallFacts(**{name: getattr(facts, name) for name in KNOWN_TO_COMMANDS})
