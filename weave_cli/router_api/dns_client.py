"""Asks a name server for the addresses of a name."""

from __future__ import annotations

import socket
from typing import Final

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.query
from dns.rdatatype import AAAA, A

from weave_cli.base.constants import MAX_DNS_NAME_LENGTH

_PORT: Final = 53


class InvalidNameError(ValueError):
    """The name is not a valid DNS name."""


class InvalidResponseError(ValueError):
    """The response does not conform to RFC 1035."""


def resolve_addresses(
    name: str,
    server: str,
    *,
    timeout_s: float,
    port: int | None = None,
    ipv6: bool = False,
    asks_lan: bool = False,
) -> list[str]:
    """Return the addresses in the order of the response; an empty list for an unknown name.

    With `asks_lan`, weaveDNS may forward a single label, as it does for ordinary programs.
    Raises InvalidNameError, InvalidResponseError, TimeoutError, or OSError if no server listens.
    """
    query = _make_query(name, ipv6=ipv6, asks_lan=asks_lan)
    port = port or _PORT
    family, kind, _, _, address = socket.getaddrinfo(server, port, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind | socket.SOCK_NONBLOCK) as sock:
        sock.connect(address)  # only a connected socket reports a closed port
        host = socket.getnameinfo(address, socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)[0]
        try:
            # Errors are ignored because anyone can send to our port.
            response, _ = dns.query.udp_with_fallback(
                query, host, timeout_s, port, udp_sock=sock, ignore_errors=True, ignore_trailing=True
            )
        except dns.exception.Timeout:
            raise TimeoutError from None
        except (dns.exception.DNSException, EOFError) as error:
            raise InvalidResponseError(f"the response is malformed: {error}") from error
    return _list_addresses(response)


def encode_query(name: str, query_id: int, *, ipv6: bool = False) -> bytes:
    """Encode a query. Raises InvalidNameError."""
    query = _make_query(name, ipv6=ipv6, asks_lan=False)
    query.id = query_id
    return query.to_wire()


def parse_addresses(data: bytes, query_id: int) -> list[str]:
    """Return the addresses in the answer section. Raises InvalidResponseError."""
    try:
        response = dns.message.from_wire(data, ignore_trailing=True)
    except dns.exception.DNSException as error:
        raise InvalidResponseError(f"the response is malformed: {error}") from error
    if not response.flags & dns.flags.QR:
        raise InvalidResponseError("received a query instead of a response")
    if response.id != query_id:
        raise InvalidResponseError("the response belongs to another query")
    return _list_addresses(response)


def _make_query(name: str, *, ipv6: bool, asks_lan: bool) -> dns.message.Message:
    relative = name.removesuffix(".")
    try:
        # Not `from_text`, which would interpret backslashes and `@`.
        absolute = dns.name.Name([*relative.encode("ascii").split(b"."), b""] if relative else [b""])
    except UnicodeEncodeError as error:
        raise InvalidNameError("it contains non-ASCII characters") from error
    except (dns.name.EmptyLabel, dns.name.LabelTooLong) as error:
        raise InvalidNameError("each label must have 1 to 63 characters") from error
    except dns.name.NameTooLong as error:
        raise InvalidNameError(f"it is longer than {MAX_DNS_NAME_LENGTH} characters") from error
    # With recursion, weaveDNS would ask the LAN for a single label that no container has.
    flags = dns.flags.RD if asks_lan or "." in relative else dns.flags.Flag(0)
    return dns.message.make_query(absolute, AAAA if ipv6 else A, flags=flags)


def _list_addresses(response: dns.message.Message) -> list[str]:
    return [
        record.to_text() for records in response.answer if records.rdtype in (A, AAAA) for record in records
    ]
