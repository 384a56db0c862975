"""A no-op network plugin, which shows the minimum cost of any plugin. Run inside a lab host.

    python -m tests.bench.idle_plugin DRIVER SUBNET PAIRS [leaving]

Each endpoint gets one of PAIRS pre-created veth pairs, so no request has to wait. Prints `ready` once it
listens, and cleans up on SIGTERM. With `leaving` it exits without removing its socket, as many plugins do.
Uses raw sockets and a thread per connection, because an HTTP library would dominate the cost.
"""

from __future__ import annotations

import json
import os
import queue
import signal
import socket
import sys
import threading
from contextlib import suppress
from typing import Any, BinaryIO

from weave_cli.base.constants import PLUGIN_SOCKET_DIRECTORY
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.netlink.links import remove_link
from weave_cli.net.addresses import format_address, parse_subnet

JsonObject = dict[str, Any]


class _IdlePlugin:
    def __init__(self, driver: str, subnet: str, pairs: int) -> None:
        self._path = f"{PLUGIN_SOCKET_DIRECTORY}/{driver}.sock"
        self._driver = driver
        self._subnet = parse_subnet(subnet)
        self._next = self._subnet.address
        self._names = [f"bi{number}" for number in range(pairs)]
        self._ready: queue.Queue[tuple[str, str]] = queue.Queue()
        self._taken: dict[str, str] = {}
        self._bare: set[str] = set()

    def prepare(self) -> socket.socket:
        with suppress(FileNotFoundError):
            os.unlink(self._path)
        for name in self._names:
            remove_link(f"{name}l")  # left over from a crash
            veth = create_endpoint_veth(f"{name}l", f"{name}g")
            self._ready.put((f"{name}g", veth.mac))
        os.makedirs(PLUGIN_SOCKET_DIRECTORY, exist_ok=True)
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(self._path)
        listener.listen()
        return listener

    def clear(self) -> None:
        with suppress(FileNotFoundError):
            os.unlink(self._path)
        for name in self._names:
            remove_link(f"{name}l")

    def serve(self, connection: socket.socket) -> None:
        """Serve one connection until it closes."""
        with connection, connection.makefile("rb") as stream:
            while request := _read(stream):
                method, body = request
                response = json.dumps(self._handle(method, body)).encode()
                connection.sendall(
                    b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(response) + response
                )

    def _handle(self, method: str, body: JsonObject) -> JsonObject:
        match method:
            case "Plugin.Activate":
                return {"Implements": ["NetworkDriver", "IpamDriver"]}
            case "NetworkDriver.GetCapabilities":
                return {"Scope": "local"}
            case "IpamDriver.GetDefaultAddressSpaces":
                return {
                    "LocalDefaultAddressSpace": self._driver,
                    "GlobalDefaultAddressSpace": f"{self._driver}-global",
                }
            case "IpamDriver.RequestPool":
                gateway = {"com.docker.network.gateway": str(self._subnet)}
                return {"PoolID": self._driver, "Pool": str(self._subnet), "Data": gateway}
            case "IpamDriver.RequestAddress":
                self._next += 1
                return {"Address": f"{format_address(self._next)}/{self._subnet.prefix_len}"}
            case "NetworkDriver.CreateNetwork":
                if "bare" in body["Options"].get("com.docker.network.generic", {}):
                    self._bare.add(body["NetworkID"])
                return {}
            case "NetworkDriver.CreateEndpoint" | "NetworkDriver.Join" if body["NetworkID"] in self._bare:
                return {}
            case "NetworkDriver.CreateEndpoint":
                name, mac = self._ready.get_nowait()
                self._taken[body["EndpointID"]] = name
                return {"Interface": {"MacAddress": mac}}
            case "NetworkDriver.Join":
                return {
                    "InterfaceName": {"SrcName": self._taken[body["EndpointID"]], "DstPrefix": "ethwe"},
                    "StaticRoutes": [{"Destination": "224.0.0.0/4", "RouteType": 1, "NextHop": ""}],
                    "Gateway": "",
                    "GatewayIPv6": "",
                }
            case "NetworkDriver.EndpointOperInfo":
                return {"Value": {}}
            case _:
                return {}


def _read(stream: BinaryIO) -> tuple[str, JsonObject] | None:
    """Return the method and body of the next request, or None at EOF."""
    request_line = stream.readline().split()
    if not request_line:
        return None
    length = 0
    while (line := stream.readline().strip()) != b"":
        name, _, value = line.partition(b":")
        if name.lower() == b"content-length":
            length = int(value)
    body = stream.read(length)
    return request_line[1].decode().removeprefix("/"), json.loads(body) if body else {}


def main(driver: str, subnet: str, pairs: int, *, leaves_socket: bool) -> None:
    plugin = _IdlePlugin(driver, subnet, pairs)

    def end(*_: object) -> None:
        if leaves_socket:
            os._exit(0)
        raise SystemExit

    signal.signal(signal.SIGTERM, end)
    try:
        listener = plugin.prepare()
        print("ready", flush=True)
        while True:
            connection, _ = listener.accept()
            threading.Thread(target=plugin.serve, args=(connection,), daemon=True).start()
    finally:
        plugin.clear()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]), leaves_socket=sys.argv[4:] == ["leaving"])
