"""What the kernel reports about an idle connection whose remote host is unplugged."""

from __future__ import annotations

import socket

from tests.kernel.harness.namespaces import Underlay, call_in
from tests.kernel.harness.programs import eventually
from weave_cli.host.system.tcp_info import Silence, enable_keepalive, read_silence


def test_unplugged_host_is_silent_and_keeps_its_connection(underlay: Underlay) -> None:
    local, remote = underlay.host(), underlay.host()
    with call_in(remote.namespace, lambda: socket.create_server((remote.address, 6783))) as server:
        connection = call_in(local.namespace, lambda: socket.create_connection((remote.address, 6783)))
        accepted, _ = server.accept()
        with connection, accepted:
            enable_keepalive(connection)

            def silence() -> Silence:
                result = read_silence(connection)
                assert result is not None
                return result

            eventually(lambda: silence().seconds > 0.9, lambda: str(silence()))
            eventually(lambda: silence().seconds < 0.5, lambda: str(silence()))
            assert silence().unanswered == 0

            underlay.run_in(underlay.router, f"ip link set h{remote.number} down")
            eventually(lambda: silence().unanswered >= 2 and silence().seconds > 1.9, lambda: str(silence()))

            underlay.run_in(underlay.router, f"ip link set h{remote.number} up")
            eventually(lambda: silence() < (1.2, 1), lambda: str(silence()))
            connection.sendall(b"still here")
            assert accepted.recv(10) == b"still here"
    assert read_silence(connection) is None


def test_backoff_counts_only_while_a_retransmission_is_overdue(underlay: Underlay) -> None:
    local, remote = underlay.host(), underlay.host()
    with call_in(remote.namespace, lambda: socket.create_server((remote.address, 6783))):
        connection = call_in(local.namespace, lambda: socket.create_connection((remote.address, 6783)))
        with connection:

            def read_backoff_s() -> float:
                silence = read_silence(connection)
                assert silence is not None
                return silence.backoff_s

            assert read_backoff_s() == 0
            remote.cut()
            connection.sendall(b"lost")
            eventually(lambda: read_backoff_s() > 3, lambda: "no retransmission was lost")
            eventually(lambda: read_backoff_s() == 0, lambda: "the next retransmission counts at once")
