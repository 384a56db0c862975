"""DNS lookups as containers do them: by UDP, from a peer's weaveDNS."""

from __future__ import annotations

import dns.message
import dns.query
import dns.rcode

from tests.interop.peers import Peer, logs_of
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.programs import eventually


def resolve(peer: Peer, name: str, kind: str = "A") -> set[str]:
    """Return the records in the peer's answer; empty if the name is unknown."""
    query = dns.message.make_query(name, kind)
    response = call_in(peer.host.namespace, lambda: dns.query.udp(query, "127.0.0.1", timeout=5))
    return {record.to_text() for rrset in response.answer for record in rrset}


def wait_for_name(peer: Peer, name: str, addresses: set[str], *others: Peer) -> None:
    """Wait until the name resolves to exactly these addresses. On failure, show all given peers' logs."""
    eventually(lambda: resolve(peer, name) == addresses, lambda: logs_of(peer, *others), 45)
