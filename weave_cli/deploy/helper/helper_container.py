"""Runs a weave command on the Docker host: in a new helper container, or in the plugin's container.

The helper container has the privileges that commands need, but no log and no writable files. Docker removes
it when it exits, even if the caller is gone. It reads the request from stdin, and its output is streamed.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import struct
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from typing import Any, Final

import requests
from docker import APIClient

from weave_cli.base.constants import PLUGIN_SOCKET_DIRECTORY, SYSCTL_NET_MOUNT
from weave_cli.base.control_socket import ROUTER_DIRECTORY
from weave_cli.base.errors import DockerError
from weave_cli.base.interrupts import undone_by, uninterruptible
from weave_cli.base.settings import Settings
from weave_cli.deploy.config.extra_options import add_to_host_config, parse_extra_options
from weave_cli.deploy.helper.helper_request import HelperRequest, pack_request
from weave_cli.deploy.own_containers import make_labels
from weave_cli.deploy.specs import STOP_GRACE_S
from weave_cli.engine.connection.client import docker_api
from weave_cli.engine.connection.errors import QueryError, unreachable
from weave_cli.engine.connection.sdk import send_request
from weave_cli.engine.connection.streams import open_stream

#: Called with 1 (stdout) or 2 (stderr), and the output.
OnOutput = Callable[[int, bytes], None]

#: Runs only in an image of this build or version, so the module's path may change between releases.
_PROGRAM: Final = ("python", "-m", "weave_cli.cli.helper_main")

_CAPABILITIES: Final = (
    "NET_ADMIN",  # bridge, veth pairs, firewall
    "NET_RAW",  # gratuitous ARP
    "NET_BIND_SERVICE",  # doctor probes port 53 with a copy of the firewall
    "SYS_ADMIN",  # enter the network namespaces of containers
    "SYS_PTRACE",  # find them, and the host's files, in /proc
    "KILL",  # attach --or-kill
    "DAC_OVERRIDE",  # /etc/hosts of containers; another user owns it with userns-remap
    "FOWNER",  # and its permissions
    "CHOWN",  # a rewritten file of the host, such as daemon.json, keeps its owner
)
#: A helper enters containers with any security profile, and uses Docker's socket.
_SECURITY: Final = ("apparmor=unconfined", "label=disable")

_FRAME: Final = struct.Struct(">BxxxI")
STDOUT: Final = 1
STDERR: Final = 2
_FORWARDED_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_MAX_INTERRUPTS: Final = 3  # after this many, stop waiting for the helper


class HelperConnectionError(DockerError):
    """The connection to the helper broke."""


def run_in_helper(settings: Settings, image: str, request: HelperRequest, on_output: OnOutput) -> int:
    """Run a command in a new container and return its exit status; the container is removed.

    Interrupts are forwarded to the helper, which cleans up. Raises DockerError if it cannot be started.
    """
    with forwarded_signals() as signal_fd, ExitStack() as stack:
        container_id = _create(settings, make_container_config(settings, image))
        try:
            stream = stack.enter_context(closing(_attach(settings, container_id)))
            with _helper_api(settings, "wait for") as api:
                # Docker sends the headers once it is waiting, and the exit status at the end.
                path = f"/containers/{container_id}/wait?condition=removed"
                response = stack.enter_context(send_request(api, "POST", path, stream=True, timeout=None))
            start_container(settings, container_id)
        except BaseException:
            stack.close()
            remove_container(settings, container_id)
            raise
        forward_streams(stream, request, on_output, signal_fd)
        return _read_status(response)


@contextmanager
def open_helper(
    settings: Settings, image: str, program: Sequence[str], request: HelperRequest
) -> Iterator[socket.socket]:
    """Run a program that exits at the end of its stdin, send it the request, and yield the attach stream.

    Afterwards, waits until Docker has removed the container. Raises DockerError if it cannot be started.
    """
    with ExitStack() as stack:
        with uninterruptible():
            container_id = _create(settings, {**make_container_config(settings, image), "Cmd": program})
            with undone_by(partial(remove_container, settings, container_id)):
                stream = _attach(settings, container_id)
                stack.callback(stream.close)
                start_container(settings, container_id)
            stack.callback(_wait_until_removed, settings, container_id)
            stack.callback(stream.close)  # ends its stdin, and so must precede the wait
        try:
            stream.sendall(pack_request(request))
        except OSError as error:
            raise unreachable(settings, error) from error
        yield stream


def _wait_until_removed(settings: Settings, container_id: str) -> None:
    with suppress(DockerError), _helper_api(settings, "wait for") as api:  # Docker removes it in any case
        api.wait(container_id, timeout=STOP_GRACE_S * 3, condition="removed")


def _attach(settings: Settings, container_id: str) -> socket.socket:
    return open_stream(settings, f"/containers/{container_id}/attach?stream=1&stdin=1&stdout=1&stderr=1")


def remove_container(settings: Settings, name_or_id: str) -> None:
    """Remove a helper container, ignoring errors."""
    with suppress(DockerError), _helper_api(settings, "remove") as api:
        api.remove_container(name_or_id, force=True)


def run_in_container(
    settings: Settings, container: str, request: HelperRequest, on_output: OnOutput
) -> int | None:
    """Run a command in an existing container and return its exit status; None if Docker refuses the exec."""
    action = f"run a command in container {container}"
    try:
        with docker_api(settings, action) as api:
            exec_id = api.exec_create(container, list(_PROGRAM), stdin=True)["Id"]
    except QueryError:
        return None
    with (
        forwarded_signals() as signal_fd,
        closing(open_stream(settings, f"/exec/{exec_id}/start", {"Detach": False, "Tty": False})) as stream,
    ):
        forward_streams(stream, request, on_output, signal_fd)
    exec_state = {}
    with suppress(QueryError), docker_api(settings, action) as api:
        exec_state = api.exec_inspect(exec_id)
    if exec_state.get("ExitCode") is None:
        raise HelperConnectionError(
            f"container {container} stopped while a command was running in it", hint="Try again."
        )
    return int(exec_state["ExitCode"])


def make_container_config(settings: Settings, image: str) -> dict[str, Any]:
    """Return the body of the Docker request that creates the container."""
    extra = parse_extra_options("WEAVEEXEC_DOCKER_ARGS", settings.helper_arguments)
    request: dict[str, Any] = {
        "Image": image,
        "Cmd": _PROGRAM,
        "Env": [
            "WEAVE_CIDR=none",  # so that a proxy leaves it alone
            *(f"{name}={value}" for name, value in extra.environment.items()),
        ],
        "Labels": make_labels("helper", extra.labels),
        "AttachStdin": True,
        "AttachStdout": True,
        "AttachStderr": True,
        "OpenStdin": True,
        "StdinOnce": True,  # closes its stdin when we disconnect
        "StopTimeout": STOP_GRACE_S,  # time for cleaning up
        "HostConfig": {
            "AutoRemove": True,
            "RestartPolicy": {"Name": "no"},
            "NetworkMode": "host",
            "PidMode": "host",
            "UTSMode": "host",
            "UsernsMode": "host",
            "CapDrop": ["ALL"],
            "CapAdd": _CAPABILITIES,
            "SecurityOpt": _SECURITY,
            # /dev/net/tun, to test it. This rule also works on hosts without the device.
            "DeviceCgroupRules": ["c 10:200 rwm"],
            "ReadonlyRootfs": True,
            "LogConfig": {"Type": "none"},
            # Docker creates a missing source directory for Binds, but not for Mounts. That is wanted for
            # the plugin sockets, but not for Docker's own socket.
            "Binds": [
                f"{PLUGIN_SOCKET_DIRECTORY}:{PLUGIN_SOCKET_DIRECTORY}",
                f"/proc/sys/net:{SYSCTL_NET_MOUNT}",
                f"{ROUTER_DIRECTORY}:{ROUTER_DIRECTORY}",  # the iptables lock
            ],
            "Mounts": [
                {"Type": "bind", "Source": settings.docker_socket, "Target": settings.docker_socket},
            ],
        },
    }
    add_to_host_config(request["HostConfig"], extra)
    return request


def _create(settings: Settings, config: Mapping[str, Any]) -> str:
    return create_container(settings, f"weavehelper-{uuid.uuid4().hex[:12]}", config)


def create_container(settings: Settings, name: str, config: Mapping[str, Any]) -> str:
    """Create a helper container and return its ID. Raises DockerError."""
    with _helper_api(settings, "create") as api:
        return str(api.create_container_from_config(dict(config), name)["Id"])


def start_container(settings: Settings, container_id: str) -> None:
    """Start a helper container. Raises DockerError."""
    with _helper_api(settings, "start") as api:
        api.start(container_id)


@contextmanager
def _helper_api(settings: Settings, verb: str) -> Iterator[APIClient]:
    """Yield the SDK's client, and report Docker's errors as `cannot VERB the helper container`."""
    try:
        with docker_api(settings, f"{verb} the helper container") as api:
            yield api
    except QueryError as error:
        raise DockerError(error.message, hint="See the log of that Docker engine.") from error


def forward_streams(
    connection: socket.socket, request: HelperRequest, on_output: OnOutput, signal_fd: int
) -> None:
    """Send the request, then forward output and signals until the connection closes.

    signal_fd: the file descriptor from `forwarded_signals`.
    """
    connection.sendall(pack_request(request))
    frames = FrameReader()
    interrupts = 0
    watched: list[Any] = [connection, signal_fd]
    pending = getattr(connection, "pending", lambda: 0)  # select does not see data in TLS buffers
    while True:
        ready = [connection] if pending() else select.select(watched, [], [])[0]
        if signal_fd in ready:
            numbers = os.read(signal_fd, 64)
            interrupts += numbers.count(signal.SIGINT)
            if interrupts >= _MAX_INTERRUPTS:
                raise KeyboardInterrupt
            connection.sendall(bytes(number for number in numbers if number in _FORWARDED_SIGNALS))
        if connection in ready:
            raw = connection.recv(65536)
            if not raw:
                return
            for stream, data in frames.receive(raw):
                on_output(stream, data)


class FrameReader:
    """Splits Docker's multiplexed stream: 1 or 2, three zero bytes, the length, the output."""

    def __init__(self) -> None:
        self._buffer = b""

    def receive(self, data: bytes) -> list[tuple[int, bytes]]:
        """Return the stream and output of each frame that is now complete."""
        self._buffer += data
        frames = []
        while len(self._buffer) >= _FRAME.size:
            stream, length = _FRAME.unpack_from(self._buffer)
            end = _FRAME.size + length
            if len(self._buffer) < end:
                break
            frames.append((STDERR if stream == STDERR else STDOUT, self._buffer[_FRAME.size : end]))
            self._buffer = self._buffer[end:]
        return frames


@contextmanager
def forwarded_signals() -> Iterator[int]:
    """Catch signals and yield a file descriptor from which their numbers can be read."""
    reader, writer = os.pipe()  # macOS has no pipe2
    os.set_blocking(reader, False)
    os.set_blocking(writer, False)
    previous_handlers = {
        number: handler
        for number in _FORWARDED_SIGNALS
        if (handler := signal.getsignal(number)) not in (signal.SIG_IGN, None)  # nohup ignores one
    }
    previous_fd = signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    try:
        for number in previous_handlers:
            signal.signal(number, lambda *_: None)  # the wakeup file descriptor gets the number
        yield reader
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
        signal.set_wakeup_fd(previous_fd)
        os.close(reader)
        os.close(writer)


def _read_status(response: requests.Response) -> int:
    try:
        return int(response.json()["StatusCode"])
    except (requests.RequestException, ValueError, KeyError) as error:
        raise HelperConnectionError(
            "Docker closed the connection while a command was running in its helper container",
            hint="That also happens if the command stops the API proxy that you connect through. "
            "Check what the command has done, then try again.",
        ) from error
