"""Reading the interfaces of a network namespace, here our own, which always has a loopback."""

from __future__ import annotations

import errno
import os
import sys

import pytest

from weave_cli.base.errors import HostError
from weave_cli.host.netlink.netns import read_interfaces
from weave_cli.net.addresses import parse_cidr


def test_loopback_has_its_address() -> None:
    interfaces = {interface.name: interface for interface in read_interfaces()}
    assert parse_cidr("127.0.0.1/8") in interfaces["lo"].addresses
    assert interfaces["lo"].mac == "00:00:00:00:00:00"


def test_exited_process_raises_process_lookup_error() -> None:
    child = os.posix_spawn(sys.executable, [sys.executable, "-c", ""], {})
    os.waitpid(child, 0)
    with pytest.raises(ProcessLookupError, match=str(child)):
        read_interfaces(child)


def test_missing_permission_is_not_mistaken_for_an_exited_process() -> None:
    def refuse(_: str) -> os.stat_result:
        raise PermissionError(errno.EACCES, "Permission denied")

    with (
        pytest.raises(HostError, match="Permission denied") as caught,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(os, "stat", refuse)
        read_interfaces(1)
    assert "root" in (caught.value.hint or "")
