"""The endpoint container, which gives the relay an address on the target's network.

Docker connects it like any other container, so the host gets no address there, and the network's bridge is
created if necessary. It only waits until its stdin, which the relay holds, ends or falls silent. Docker then
removes it.
"""

from __future__ import annotations

import os
import socket
import threading
import time
import uuid
from contextlib import suppress
from functools import partial
from typing import Any, Final

from weave_cli.attach.container import AttachOptions, attach
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.cli.forward.frames import PING_INTERVAL_S, SILENCE_LIMIT_S
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.helper.helper_container import create_container, remove_container, start_container
from weave_cli.deploy.own_containers import make_labels
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.connection.streams import open_stream
from weave_cli.host.netlink.netns import call_in_namespace_fd
from weave_cli.net.addresses import split_address_specs
from weave_cli.net.roles import HUB_OPTION

_SCRIPT: Final = f"""\
import os, select
while select.select([0], [], [], {SILENCE_LIMIT_S})[0] and os.read(0, 1):
    pass
"""
_PROGRAM: Final = ("python", "-S", "-c", _SCRIPT)


class EndpointContainer:
    """The container that runs the relay of `weave forward` on the Docker host.

    `remove` may be called while another thread is in `start`.
    """

    def __init__(self, settings: Settings, image: str) -> None:
        self.name = f"weave-forward-{uuid.uuid4().hex[:8]}"
        self._settings = settings
        self._image = image
        self._lock = threading.Lock()
        self._is_removed = False
        self._namespace = -1

    def start(self, network: str, address_spec: str) -> socket.socket:
        """Start the container and return the socket that is attached to it.

        Join the Docker network, or if that is empty, attach the address. Raises WeaveError.

        Returns a socket that keeps the container running, and becomes readable when it exits.
        """
        settings = self._settings
        with self._lock:
            if self._is_removed:
                raise DockerError(f"container {self.name} was removed")
            container_id = create_container(settings, self.name, _make_config(self._image, network))
        stream = open_stream(settings, f"/containers/{container_id}/attach?stream=1&stdin=1&stdout=1")
        start_container(settings, container_id)
        threading.Thread(target=_keep_alive, args=(stream,), daemon=True).start()
        pid = lookup.get_running(settings, container_id).pid
        self._namespace = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        if not network:
            specs, _ = split_address_specs([address_spec])
            options = AttachOptions(wants_multicast_route=False, wants_dns=False)
            attach(open_docker(settings), settings, self.name, specs, options, Progress())
        return stream

    def create_socket(self, family: socket.AddressFamily) -> socket.socket:
        """Return a TCP socket in the container's network namespace."""
        return call_in_namespace_fd(self._namespace, partial(socket.socket, family))

    def remove(self) -> None:
        with self._lock:
            self._is_removed = True
            remove_container(self._settings, self.name)


def _keep_alive(stream: socket.socket) -> None:
    with suppress(OSError):  # the relay notices that the stream has closed
        while True:
            time.sleep(PING_INTERVAL_S)
            stream.sendall(b"\0")


def _make_config(image: str, network: str) -> dict[str, Any]:
    # Only networks that isolate their containers read the option.
    endpoints = {network: {"DriverOpts": {HUB_OPTION: "true"}}} if network else {}
    return {
        "Image": image,
        "Cmd": _PROGRAM,
        "User": "65534",
        "Env": ["WEAVE_CIDR=none"],  # so that a proxy leaves it alone
        "Labels": make_labels("helper"),
        "AttachStdin": True,
        "AttachStdout": True,
        "OpenStdin": True,
        "StdinOnce": True,
        "StopSignal": "SIGKILL",  # as process 1, it would ignore SIGTERM
        "NetworkingConfig": {"EndpointsConfig": endpoints},
        "HostConfig": {
            "AutoRemove": True,
            "NetworkMode": network or "none",
            "CapDrop": ["ALL"],
            "ReadonlyRootfs": True,
            "LogConfig": {"Type": "none"},
        },
    }
