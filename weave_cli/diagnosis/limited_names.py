"""The names in a report that hold on its host, which may have `--only-networks`. No I/O.

The report lists whatever other hosts have announced. Commands read names through this module, which applies
the rules of `ListedNetwork` as weaveDNS does.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from weave_cli.net.addresses import parse_any_address, parse_any_cidr
from weave_cli.net.network_limit import ListedNetwork
from weave_cli.router_api.container_records import EndpointData, list_scoped_names
from weave_cli.router_api.report.dns import Dns, DnsContainer, DnsEntry, Key, list_live_names
from weave_cli.router_api.report.reports import Report

_SHORT_ID_LENGTH: Final = 12
#: One of each family. More would let another host multiply the size of what it has announced.
_MAX_ENDPOINT_ADDRESSES: Final = 2
#: Another host can choose any text as a name, but advice must be safe to paste.
_PLAIN_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_.-]*")


class RemoteName(NamedTuple):
    """A full name under which the containers on a listed network get an address from another host."""

    name: str
    network: str
    address: str
    origin: str
    container: str


class LimitedNames:
    """The names of a host with `--only-networks`. Those that it returns are in lower case."""

    def __init__(self, dns: Dns, own_peer: str) -> None:
        self._dns = dns
        self._own_peer = own_peer
        self._suffix = f".{_fold(dns['Domain'])}"
        self._networks = _read_networks(dns)
        #: The section with only the names and containers of this host.
        self.own: Dns = {
            **dns,
            "Entries": [entry for entry in list_live_names(dns) if entry["Origin"] == own_peer],
            "Containers": [record for record in dns.get("Containers", ()) if record["Origin"] == own_peer],
        }
        self._remote_entries = [entry for entry in list_live_names(dns) if entry["Origin"] != own_peer]
        self._by_name: dict[str, list[RemoteName]] = {}
        self._by_owner: dict[Key, list[str]] = {}
        self._by_address: dict[str, RemoteName] = {}
        for remote in dict.fromkeys(self._list_remote()):
            self._by_name.setdefault(remote.name, []).append(remote)
            if not _is_id(remote):
                self._by_owner.setdefault((remote.origin, remote.container, remote.address), []).append(
                    remote.name
                )
            if _PLAIN_NAME.fullmatch(remote.name):
                self._by_address.setdefault(remote.address, remote)

    def shorten(self, name: str) -> str:
        """Return a name without the domain."""
        return _fold(name).removesuffix(self._suffix)

    def qualify(self, name: str) -> str:
        """Return a name with the domain."""
        return self.shorten(name) + self._suffix

    def find(self, full_name: str) -> list[RemoteName]:
        return self._by_name.get(_fold(full_name), [])

    def find_meant(self, name: str) -> list[RemoteName]:
        """Return the full names of what other hosts call `name`, which may be short or lack the domain."""
        short = self.shorten(name)
        if named := self.find(short + self._suffix):
            return named
        networks = sorted({network.zone for network in self._networks})
        if named := [remote for zone in networks for remote in self.find(f"{short}.{zone}{self._suffix}")]:
            return named
        addresses = (entry["Address"] for entry in self.find_ignored(name))
        return [self._by_address[address] for address in addresses if address in self._by_address]

    def find_ignored(self, name: str) -> list[DnsEntry]:
        """Return the entries that other hosts have for a name, unless that name resolves here."""
        hostname = self.qualify(name)
        if self.find(hostname):
            return []
        return [entry for entry in self._remote_entries if _fold(entry["Hostname"]) == hostname]

    def list_own_networks(self, name: str) -> list[str]:
        """Return the networks on which a container of this host has the name, or NAME.NETWORK."""
        networks = {
            endpoint["Network"]
            for record in self.own["Containers"]
            for endpoint in record["Endpoints"]
            if self.shorten(name) in list_scoped_names(endpoint["Names"], endpoint["Network"])
        }
        return sorted(networks)

    def make_section(self) -> Dns:
        """Return weaveDNS's section of the report, with only full names for what is on other hosts."""
        entries: list[DnsEntry] = [
            {
                "Hostname": f"{remote.name}.",
                "Origin": remote.origin,
                "ContainerID": remote.container,
                "Address": remote.address,
                "Version": 0,
                "Tombstone": 0,
            }
            for name in sorted(self._by_name)
            for remote in self._by_name[name]
            if not _is_id(remote)
        ]
        return {
            **self._dns,
            "Entries": [*list_live_names(self.own), *entries],
            "Containers": [self._rename(record) for record in self._dns.get("Containers", ())],
        }

    def _rename(self, record: DnsContainer) -> DnsContainer:
        if record["Origin"] == self._own_peer:
            return record
        owner = (record["Origin"], record["ContainerID"])

        def rename(endpoint: EndpointData) -> EndpointData:
            keys = ((*owner, address) for address in endpoint["Addresses"][:_MAX_ENDPOINT_ADDRESSES])
            names = (name for key in keys for name in self._by_owner.get(key, ()))
            return {**endpoint, "Names": list(dict.fromkeys(names))}

        return {**record, "Endpoints": list(map(rename, record["Endpoints"]))}

    def _list_remote(self) -> Iterator[RemoteName]:
        """This host's own entries come before those of other hosts, and entries before aliases."""
        own = {_fold(entry["Hostname"]) for entry in list_live_names(self.own)}
        taken = {_fold(entry["Hostname"]) for entry in list_live_names(self._dns)}
        for network in self._networks:
            yield from (remote for remote in self._list_aliases(network) if remote.name not in taken)
        for network in self._networks:
            yield from (remote for remote in self._list_entries(network) if remote.name not in own)

    def _list_entries(self, network: ListedNetwork) -> Iterator[RemoteName]:
        for entry in self._remote_entries:
            name = _fold(entry["Hostname"])
            is_in_zone = name.endswith(self._suffix) and network.has_name(self.shorten(name))
            if is_in_zone and network.admits(parse_any_address(entry["Address"])):
                yield RemoteName(name, network.name, entry["Address"], entry["Origin"], entry["ContainerID"])

    def _list_aliases(self, network: ListedNetwork) -> Iterator[RemoteName]:
        for record in self._dns.get("Containers", ()):
            for endpoint in record["Endpoints"]:
                if record["Origin"] == self._own_peer or endpoint["NetworkID"] != network.id:
                    continue
                # A hostname in the domain would give a name that has the domain twice.
                aliases = [name for name in map(_fold, endpoint["Names"]) if not name.endswith(self._suffix)]
                for address in endpoint["Addresses"][:_MAX_ENDPOINT_ADDRESSES]:
                    for alias in aliases if network.admits(parse_any_address(address)) else ():
                        name = f"{alias}.{network.zone}{self._suffix}"
                        yield RemoteName(name, network.name, address, record["Origin"], record["ContainerID"])


def read_limited_names(report: Report) -> LimitedNames | None:
    """Return None on a host without `--only-networks`, or without weaveDNS."""
    if "DNS" not in report or "OnlyNetworks" not in report:
        return None
    return LimitedNames(report["DNS"], report["Router"]["Name"])


def read_names(report: Report) -> Dns | None:
    """Return weaveDNS's section with the names that hold on this host; None if weaveDNS is off."""
    limited = read_limited_names(report)
    return report.get("DNS") if limited is None else limited.make_section()


def describe_name_limit(report: Report) -> str:
    """Explain the names of a host with `--only-networks`; empty for other hosts."""
    if "DNS" not in report or "OnlyNetworks" not in report:
        return ""
    return (
        f"With --only-networks {','.join(report['OnlyNetworks'])}, other hosts' containers resolve only as"
        f" NAME.NETWORK.{_fold(report['DNS']['Domain'])}, and only in containers on that network."
    )


def _read_networks(dns: Dns) -> list[ListedNetwork]:
    return [
        ListedNetwork(row["Name"], row["Key"], tuple(map(parse_any_cidr, row["Subnets"])))
        for row in dns.get("ListedNetworks", ())
    ]


def _is_id(remote: RemoteName) -> bool:
    return remote.name.startswith(f"{remote.container[:_SHORT_ID_LENGTH]}.")


def _fold(name: str) -> str:
    return name.lower().removesuffix(".")
