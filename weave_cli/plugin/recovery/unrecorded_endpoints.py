"""Endpoints of running containers that the journal lacks, because it was lost or is an older one."""

from __future__ import annotations

from weave_cli.host.devices.bridge_addresses import list_addresses_or_warn
from weave_cli.net.addresses import Cidr, is_address6
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import host_link


class UnrecordedEndpoints:
    """Read from the kernel once, before the plugin answers Docker or releases any address."""

    def __init__(self, journal: Journal) -> None:
        """Raises StoreError."""
        recorded = {host_link(endpoint_id) for endpoint_id in journal.list_endpoints(is_gone=False)}
        self._entries = {
            entry.cidr.address: entry
            for entry in list_addresses_or_warn()
            if entry.port.startswith(host_link("")) and entry.port not in recorded
        }
        for address, entry in self._entries.items():
            # An older journal may list it as released, or as kept for a stopped container.
            if not is_address6(address) and journal.find_serial(address) is not None:
                journal.save_address(address, entry.cidr.prefix_len)

    def list_cidrs(self) -> list[Cidr]:
        """The addresses that the endpoints have now."""
        return [entry.cidr for address, entry in list(self._entries.items()) if self.has_address(address)]

    def has_address(self, address: int) -> bool:
        """Whether one of the endpoints has the address now."""
        entry = self._entries.get(address)
        if entry is not None and not entry.is_on_container():
            del self._entries[address]
        return address in self._entries
