from __future__ import annotations

import socket

import pytest
from pyroute2.netlink.exceptions import NetlinkDumpInterrupted

from weave_cli.base.errors import HostError
from weave_cli.host.netlink.messages import dump, explained
from weave_cli.host.netlink.netlink_socket import GETLINK, HEADER, dump_objects


def test_inconsistent_dump_is_repeated() -> None:
    asked: list[int] = []

    def request() -> list[str]:
        asked.append(1)
        if len(asked) < 4:
            raise NetlinkDumpInterrupted
        return ["weave"]

    assert dump(request) == ["weave"]


def test_dump_fails_after_too_many_inconsistencies() -> None:
    def request() -> list[str]:
        raise NetlinkDumpInterrupted

    with pytest.raises(HostError, match="cannot list devices"), explained("list devices"):
        dump(request)


def test_a_list_of_devices_that_changed_meanwhile_is_asked_for_again() -> None:
    """As the kernel tells it: a flag at any message of the list, the last one included."""

    def message(kind: int, flags: int, body: bytes) -> bytes:
        return HEADER.pack(HEADER.size + len(body), kind, flags, 0, 0) + body

    ours, kernel = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, kernel:
        kernel.send(message(GETLINK, 0x12, b"old!"))
        kernel.send(message(3, 0x02, b"\0\0\0\0"))
        kernel.send(message(GETLINK, 0x02, b"old!"))
        kernel.send(message(3, 0x12, b"\0\0\0\0"))
        kernel.send(message(GETLINK, 0x02, b"new!") + message(3, 0x02, b"\0\0\0\0"))
        assert dump_objects(ours, GETLINK, b"") == [b"new!"]


def test_a_list_that_keeps_changing_is_an_error_where_it_must_be_whole(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("weave_cli.host.netlink.netlink_socket.MAX_DUMPS", 1)
    ours, kernel = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, kernel, pytest.raises(OSError, match="keep changing"):
        kernel.send(HEADER.pack(HEADER.size + 4, 3, 0x12, 0, 0) + bytes(4))
        dump_objects(ours, GETLINK, b"", must_be_whole=True)
