"""A model of the router's address API (router/ipam/), and of what other hosts do to it."""

from weave_cli.diagnosis.address_use import RECOVERED_OWNER
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError


class Router:
    def __init__(self, list_interfaces):
        self._list_interfaces = list_interfaces
        self.instance = 0
        self.is_up = True
        self.is_paused = False
        """New addresses wait, as for a peer after a lost database."""
        self.has_lapsed = False
        """New addresses are refused, as on an ephemeral host without a majority."""
        self.records = {}
        """Owner and CIDR by address."""
        self.spare = set()
        self.foreign = set()
        """Addresses in other hosts' parts of the ring."""
        self.used_elsewhere = set()

    def list_owned(self):
        self._drop_recovered()
        owned = {}
        for owner, cidr in self.records.values():
            owned.setdefault(owner, []).append(cidr)
        return owned

    def find_free(self, subnet):
        """Return the lowest free address. Quick reuse provokes more races than the real order."""
        usable = range(subnet.usable.start, subnet.usable.end)
        return next((a for a in usable if a not in self.records and a not in self.foreign), None)

    def allocate(self, subnet, owner=None):
        self._check_lease()
        if owner in (owned := self.list_owned()):
            return owned[owner][0]
        cidr = Cidr(self.find_free(subnet), subnet.prefix_len)
        self.records[cidr.address] = (owner or format_address(cidr.address), cidr)
        return cidr

    def claim(self, claim):
        address = claim.cidr.address
        self._drop_recovered()
        self.release(claim.former_owner, address)
        is_spare = claim.is_container and claim.owner == format_address(address)
        if not claim.is_in_use and not (is_spare and address in self.records):
            self._check_lease()
        if address in self.used_elsewhere or (address in self.foreign and claim.is_local_only):
            raise RequestRefusedError("another host has it", Reason.OWNED_BY_PEER)
        holder, _ = self.records.get(address, (claim.owner, None))
        if not (
            holder == claim.owner or address in self.spare or (holder == RECOVERED_OWNER and claim.is_in_use)
        ):
            raise RequestRefusedError("it is in use", Reason.ADDRESS_IN_USE, owner=holder)
        self.foreign.discard(address)
        self.records[address] = (claim.owner, claim.cidr)
        (self.spare.add if is_spare else self.spare.discard)(address)

    def release(self, owner, only=None):
        for address, (holder, _) in list(self.records.items()):
            if holder == owner and only in (None, address):
                del self.records[address]
                self.spare.discard(address)

    def give_away(self, address):
        self.records.pop(address, None)
        self.spare.discard(address)
        self.foreign.add(address)
        self.used_elsewhere.add(address)

    def lose_data(self):
        """Forget all records, and reserve what the kernel shows."""
        self.records = {cidr.address: (RECOVERED_OWNER, cidr) for cidr in self._list_interfaces()}

    def _drop_recovered(self):
        for address in self.records.keys() - {cidr.address for cidr in self._list_interfaces()}:
            self.release(RECOVERED_OWNER, address)

    def _check_lease(self):
        if self.has_lapsed:
            raise RequestRefusedError("no majority", Reason.OTHER)
