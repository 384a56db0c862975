"""One question to weaveDNS for the addresses of a name, over UDP, and over TCP when the answer is long.

It does without dnspython, whose import alone takes half as long as a command that only asks may last.

    question  id | flags 0x0100 | 1 0 0 0 | name | type A 1 or AAAA 28 | class IN 1    (RFC 1035, section 4)
    answer    id | flags | counts of questions, answers, others | questions | answers: name, type, class, TTL,
              length, bytes
"""

from __future__ import annotations

import os
import socket
import struct
import time
from typing import Final

_PORT: Final = 53
_HEAD: Final = struct.Struct("!6H")
_RECORD: Final = struct.Struct("!HHIH")
_LENGTH: Final = struct.Struct("!H")
_TYPE_A, _TYPE_AAAA = 1, 28
_CLASS_IN: Final = 1
_IS_ANSWER: Final = 0x8000
_IS_CUT: Final = 0x0200
_RECURSION_DESIRED: Final = 0x0100
_LONGEST_LABEL: Final = 63
_LONGEST_NAME: Final = 253
_MAX_BYTES: Final = 65535
_POINTER: Final = 0xC0


class BadName(ValueError):
    """No name of DNS can be spelt so."""


class BadAnswer(ValueError):
    """The answer is not what RFC 1035 says; the text tells why."""


def ask_addresses(
    name: str, server: str, *, timeout_s: float, port: int | None = None, ipv6: bool = False
) -> list[str]:
    """The addresses, in the order of the answer; empty for an unknown name.

    Raises BadName, BadAnswer, TimeoutError, and OSError when nobody listens there.
    """
    ident = int.from_bytes(os.urandom(2), "big")
    question = make_question(name, ident, ipv6=ipv6)
    place = (server, port or _PORT)
    answer = _ask_by_datagram(question, ident, place, timeout_s)
    if read_head(answer)[1] & _IS_CUT:
        answer = _ask_by_stream(question, place, timeout_s)
    return read_addresses(answer, ident)


def make_question(name: str, ident: int, *, ipv6: bool = False) -> bytes:
    """The bytes of the question; raises BadName."""
    return (
        _HEAD.pack(ident, _RECURSION_DESIRED, 1, 0, 0, 0)
        + _spell(name)
        + struct.pack("!HH", _TYPE_AAAA if ipv6 else _TYPE_A, _CLASS_IN)
    )


def read_head(data: bytes) -> tuple[int, int]:
    """Id and flags of an answer; raises BadAnswer."""
    if len(data) < _HEAD.size:
        raise BadAnswer("the answer is too short")
    ident, flags, *_ = _HEAD.unpack_from(data)
    if not flags & _IS_ANSWER:
        raise BadAnswer("the answer is a question")
    return ident, flags


def read_addresses(data: bytes, ident: int) -> list[str]:
    """The addresses among the answers; raises BadAnswer."""
    if read_head(data)[0] != ident:
        raise BadAnswer("the answer is to another question")
    _, _, questions, answers, *_ = _HEAD.unpack_from(data)
    place, found = _HEAD.size, []
    try:
        for _ in range(questions):
            place = _skip_name(data, place) + 4
        for _ in range(answers):
            place = _skip_name(data, place)
            kind, of_class, _, length = _RECORD.unpack_from(data, place)
            place += _RECORD.size
            if len(data) < place + length:
                raise BadAnswer("the answer is cut off")
            if of_class == _CLASS_IN and (kind, length) in ((_TYPE_A, 4), (_TYPE_AAAA, 16)):
                family = socket.AF_INET if kind == _TYPE_A else socket.AF_INET6
                found.append(socket.inet_ntop(family, data[place : place + length]))
            place += length
    except (IndexError, struct.error) as error:
        raise BadAnswer("the answer is cut off") from error
    return found


def _spell(name: str) -> bytes:
    """Labels with their lengths, and the root."""
    whole = name.removesuffix(".")
    try:
        labels = [label.encode("ascii") for label in whole.split(".")] if whole else []
    except UnicodeEncodeError as error:
        raise BadName("it has letters beyond ASCII") from error
    if not all(0 < len(label) <= _LONGEST_LABEL for label in labels):
        raise BadName(f"parts between dots have 1 to {_LONGEST_LABEL} letters")
    if len(whole) > _LONGEST_NAME:
        raise BadName(f"it is longer than {_LONGEST_NAME} letters")
    return b"".join(bytes([len(label)]) + label for label in labels) + b"\0"


def _skip_name(data: bytes, place: int) -> int:
    """Where the name ends that begins here; raises IndexError when it does not."""
    while length := data[place]:
        if length & _POINTER:
            return place + 2
        place += 1 + length
    return place + 1


def _ask_by_datagram(question: bytes, ident: int, place: tuple[str, int], timeout_s: float) -> bytes:
    """Passes over what answers another question: somebody may send to our port."""
    until = time.monotonic() + timeout_s
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as opened:
        opened.connect(place)
        opened.send(question)
        while (left := until - time.monotonic()) > 0:
            opened.settimeout(left)
            answer = opened.recv(_MAX_BYTES)
            if answer[:2] == _LENGTH.pack(ident) and _has_no_other_question(answer, question):
                return answer
    raise TimeoutError


def _has_no_other_question(answer: bytes, question: bytes) -> bool:
    """An error may have no question at all."""
    repeated = answer[_HEAD.size : len(question)]
    return not repeated or repeated.lower() == question[_HEAD.size :].lower()


def _ask_by_stream(question: bytes, place: tuple[str, int], timeout_s: float) -> bytes:
    with socket.create_connection(place, timeout_s) as opened:
        opened.sendall(_LENGTH.pack(len(question)) + question)
        (length,) = _LENGTH.unpack(_receive(opened, _LENGTH.size))
        return _receive(opened, length)


def _receive(opened: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        more = opened.recv(count - len(data))
        if not more:
            raise BadAnswer("the answer is cut off")
        data += more
    return data
