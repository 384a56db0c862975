"""The peers of a namespace's TCP connections, from inet_diag and from /proc."""

import errno
import socket
from ipaddress import IPv4Address
from unittest.mock import Mock

import pytest

from weave_cli.host.netlink import socket_diag
from weave_cli.host.system.listeners import read_remote_addresses


@pytest.mark.parametrize("has_inet_diag", [True, False])
@pytest.mark.parametrize(("family", "prefix"), [(socket.AF_INET, ""), (socket.AF_INET6, "::ffff:")])
def test_the_far_end_of_a_connection_is_listed(family, prefix, has_inet_diag, monkeypatch):
    if not has_inet_diag:
        monkeypatch.setattr(socket_diag, "list_objects", Mock(side_effect=OSError(errno.ENOENT, "")))
    address = f"127.7.{family}.{1 + has_inet_diag}"
    with socket.create_server((address, 0)) as server, socket.socket(family) as client:
        assert IPv4Address(address) not in read_remote_addresses()
        client.connect((prefix + address, server.getsockname()[1]))
        assert IPv4Address(address) in read_remote_addresses()
