"""Asks DNS questions from a container or a host, and notes which of them reach public DNS."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Final

import dns.message
import dns.query
import dns.rcode

from tests.fakes.dns_upstream import FakeUpstream, fake_upstream
from tests.kernel.harness.namespaces import call_in
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.queries import find_pid
from tests.lab.programs.dns_client import a, ask

#: A name and a record type.
Question = tuple[str, str]

FORWARDED: Final = "forwarded"
_DOCKER_DNS: Final = "127.0.0.11"
_PUBLIC_DNS: Final = "127.0.1.53"


class Asker:
    """A host whose upstream server records the queries that it gets."""

    def __init__(self, host: LabHost, upstream: FakeUpstream) -> None:
        self._host = host
        self._upstream = upstream

    def ask(
        self, container: str | None, questions: Iterable[Question], server: str = _DOCKER_DNS
    ) -> dict[Question, str]:
        """Map each question to FORWARDED, its records, or else the response code. None asks from the host."""
        pid = find_pid(self._host, container) if container else 1
        namespace = str(self._host.outside(f"/proc/{pid}/ns/net"))
        return call_in(namespace, lambda: {each: self._exchange(each, server) for each in questions})

    def wait_for(self, container: str, question: Question, answer: str) -> None:
        def is_answered() -> bool:
            assert self.ask(container, [question]) == {question: answer}
            return True

        until(is_answered, 30, f"{container} on {self._host.name} gets {answer} for {question}")

    def _exchange(self, question: Question, server: str) -> str:
        query = dns.message.make_query(*question)
        self._upstream.by_udp.clear()
        response = dns.query.udp(query, server, timeout=20)
        if any(dns.message.from_wire(seen).question == query.question for seen in self._upstream.by_udp[:]):
            return FORWARDED
        records = sorted(str(record) for rrset in response.answer for record in rrset)
        return " ".join(records) or dns.rcode.to_text(response.rcode())


@contextmanager
def recording_upstream(host: LabHost) -> Iterator[Asker]:
    """Give the host a name server for which every name exists."""
    before = host.run("cat /etc/resolv.conf")
    server = fake_upstream(_respond, address=_PUBLIC_DNS, port=53)
    with ExitStack() as stack:
        upstream = call_in(str(host.outside("/proc/1/ns/net")), partial(stack.enter_context, server))
        stack.callback(host.run, "cat >/etc/resolv.conf", stdin=f"{before}\n")
        host.run(f"echo nameserver {_PUBLIC_DNS} >/etc/resolv.conf")
        until(lambda: ask(host, a("example.com")) and upstream.by_udp, 30, "weaveDNS uses that server")
        yield Asker(host, upstream)


def _respond(query: bytes) -> list[bytes]:
    return [dns.message.make_response(dns.message.from_wire(query), recursion_available=True).to_wire()]
