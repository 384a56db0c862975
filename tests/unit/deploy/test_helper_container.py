from __future__ import annotations

import io
import json
import os
import signal
import socket
import struct
import threading
from collections.abc import Iterator

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_settings
from weave_cli.deploy.helper.helper_container import (
    FrameReader,
    forward_streams,
    forwarded_signals,
    make_container_config,
)
from weave_cli.deploy.helper.helper_request import HelperRequest, pack_request, read_request

REQUEST = HelperRequest(
    arguments=("launch", "--nickname", "a\nb\udcff"),
    environment={"WEAVE_PASSWORD": "secret"},
    input=b"\x00password\n",
    terminals=frozenset({"stderr"}),
)


def frame(stream: int, data: bytes) -> bytes:
    return struct.pack(">BxxxI", stream, len(data)) + data


def test_request_round_trip_leaves_following_bytes() -> None:
    pipe = io.BytesIO(pack_request(REQUEST) + b"\x02")
    assert read_request(lambda size: pipe.read(min(size, 3))) == REQUEST
    assert pipe.read() == b"\x02"


@pytest.mark.parametrize("data", [b"", pack_request(REQUEST)[:-1], b"\xff" * 8])
def test_truncated_request_is_refused(data: bytes) -> None:
    with pytest.raises(UsageError):
        read_request(io.BytesIO(data).read)


def test_request_repr_hides_secrets() -> None:
    assert "secret" not in repr(REQUEST) and "password" not in repr(REQUEST)


@pytest.mark.guarantees("is not visible in `docker inspect` or in a log")
def test_helper_has_only_listed_capabilities_and_leaves_nothing() -> None:
    config = make_container_config(read_settings({"WEAVE_PASSWORD": "secret"}), "sha256:1")
    host = config["HostConfig"]
    assert (
        host["AutoRemove"]
        and host["RestartPolicy"] == {"Name": "no"}
        and host["LogConfig"] == {"Type": "none"}
    )
    assert host["CapDrop"] == ["ALL"] and "SYS_MODULE" not in host["CapAdd"] and "Privileged" not in host
    assert "secret" not in json.dumps(config)
    assert (config["OpenStdin"], config["StdinOnce"], config.get("Tty", False)) == (True, True, False)


def test_helper_mounts_dockers_socket() -> None:
    mounts = make_container_config(read_settings({"DOCKER_HOST": "unix:///srv/d.sock"}), "x")["HostConfig"][
        "Mounts"
    ]
    assert [mount["Source"] for mount in mounts] == ["/srv/d.sock"]


def test_helper_gets_the_users_extra_options() -> None:
    config = make_container_config(
        read_settings({"WEAVEEXEC_DOCKER_ARGS": "-v /a:/a -e A=b --memory 1g"}), "x"
    )
    assert config["HostConfig"]["Binds"][-1] == "/a:/a" and len(config["HostConfig"]["Binds"]) == 4
    assert config["HostConfig"]["Memory"] == 1 << 30 and config["Env"] == ["WEAVE_CIDR=none", "A=b"]


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_frames_are_split_at_any_chunk_size(size: int) -> None:
    frames = frame(1, b"one") + frame(2, b"two") + frame(1, b"") + frame(1, b"three")
    output: list[tuple[int, bytes]] = []
    reader = FrameReader()
    for start in range(0, len(frames), size):
        output += reader.receive(frames[start : start + size])
    assert output == [(1, b"one"), (2, b"two"), (1, b""), (1, b"three")]


@pytest.fixture
def socket_pair() -> Iterator[tuple[socket.socket, socket.socket]]:
    client, server = socket.socketpair()
    with client, server:
        yield client, server


def test_signals_and_output_are_forwarded(
    socket_pair: tuple[socket.socket, socket.socket],
) -> None:
    client, server = socket_pair
    signals: list[int] = []

    def run_helper() -> None:
        assert read_request(server.recv) == REQUEST
        server.sendall(frame(2, b"waiting\n"))
        os.kill(os.getpid(), signal.SIGTERM)
        signals.append(server.recv(1)[0])
        server.sendall(frame(1, b"undone\n"))
        server.shutdown(socket.SHUT_RDWR)

    helper = threading.Thread(target=run_helper)
    helper.start()
    output: list[bytes] = []
    with forwarded_signals() as signal_fd:
        forward_streams(client, REQUEST, lambda _, data: output.append(data), signal_fd)
    helper.join()
    assert signals == [signal.SIGTERM]
    assert output == [b"waiting\n", b"undone\n"]


def test_third_interrupt_abandons_an_unresponsive_helper(
    socket_pair: tuple[socket.socket, socket.socket],
) -> None:
    client, _ = socket_pair
    reader, writer = os.pipe()
    os.write(writer, bytes([signal.SIGINT] * 3))
    with pytest.raises(KeyboardInterrupt):
        forward_streams(client, REQUEST, lambda *_: None, reader)
    os.close(reader)
    os.close(writer)


def test_signal_handlers_are_restored() -> None:
    before = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)]
    with forwarded_signals():
        assert signal.getsignal(signal.SIGTERM) is not before[1]
    assert [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)] == before
