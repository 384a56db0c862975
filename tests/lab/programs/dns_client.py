"""A DNS client and a fake upstream server for lab hosts.

    python -m tests.lab.programs.dns_client serve ADDRESS [RCODE]
                        a fake upstream that runs until killed; RCODE is its response to every query, or
                        `silent` for none

Tests call `ask`, and point a host's resolv.conf at `serve`.
"""

from __future__ import annotations

import signal
import sys
from typing import Final

import dns.exception
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rrset

from tests.fakes.dns_upstream import Behaviour, fake_upstream
from tests.kernel.harness.namespaces import call_in
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import CommandError

#: Record type, name, transport (`udp` or `tcp`), and EDNS payload size (0 disables EDNS).
Question = tuple[str, str, str, int]
#: The rcode and the records, sorted.
Answer = tuple[str, list[str]]

#: Docker's bridge, where the router listens.
_WEAVE_DNS: Final = "172.17.0.1"

OUTSIDE: Final = {
    ("A", "www.example.com."): "192.0.2.9",
    ("A", "nas."): "192.0.2.10",
    ("A", "db."): "192.0.2.11",
    ("PTR", "9.2.0.192.in-addr.arpa."): "www.example.com.",
}


def ask(host: LabHost, *questions: Question, server: str = _WEAVE_DNS) -> list[Answer]:
    """Send the queries and return the responses. A truncated one is retried over TCP. Raises CommandError."""
    namespace = str(host.outside("/proc/1/ns/net"))
    try:
        return call_in(namespace, lambda: [_exchange(question, server) for question in questions])
    except (OSError, EOFError, dns.exception.DNSException) as error:
        raise CommandError(f"no response from {server} on {host.name}: {error}") from error


def a(name: str, transport: str = "udp", payload: int = 0) -> Question:
    """Build a query for A records."""
    return "A", name, transport, payload


def _exchange(question: Question, server: str) -> Answer:
    kind, name, transport, payload = question
    query = dns.message.make_query(name, kind, use_edns=0 if payload else False, payload=payload or None)
    answer = dns.query.udp(query, server, timeout=20) if transport == "udp" else None
    if answer is None or answer.flags & dns.flags.TC:
        answer = dns.query.tcp(query, server, timeout=20)
    records = sorted(str(data) for rrset in answer.answer for data in rrset)
    return dns.rcode.to_text(answer.rcode()), records


def _resolve_upstream(packet: bytes) -> list[bytes]:
    query = dns.message.from_wire(packet)
    answer = dns.message.make_response(query)
    question = query.question[0]
    kind = dns.rdatatype.to_text(question.rdtype)
    if (data := OUTSIDE.get((kind, question.name.to_text()))) is None:
        answer.set_rcode(dns.rcode.NXDOMAIN)
    else:
        answer.answer.append(dns.rrset.from_text(question.name, 60, "IN", kind, data))
    return [answer.to_wire()]


def _always(rcode: str) -> Behaviour:
    def answer(packet: bytes) -> list[bytes]:
        if rcode == "silent":
            return []
        response = dns.message.make_response(dns.message.from_wire(packet))
        response.set_rcode(dns.rcode.from_text(rcode))
        return [response.to_wire()]

    return answer


def main(arguments: list[str]) -> None:
    match arguments:
        case ["serve", address, *rcodes]:
            with fake_upstream(_always(*rcodes) if rcodes else _resolve_upstream, address=address, port=53):
                signal.pause()


if __name__ == "__main__":
    main(sys.argv[1:])
