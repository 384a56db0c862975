"""What a user does with Docker, through the socket of a real engine, a fake one or the proxy."""

import asyncio
import json


class RefusedError(Exception):
    def __init__(self, status, message):
        super().__init__(message)
        self.status = status


async def send_request(path, method, target, body=None):
    """Return the status and the body of the response. HTTP/1.0 has neither chunks nor idle connections."""
    data = b"" if body is None else json.dumps(body).encode()
    head = f"{method} {target} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json\r\n"
    head += "Accept: application/vnd.docker.plugins.v1.2+json\r\n"  # as in the calls of a driver
    reader, writer = await asyncio.open_unix_connection(str(path))
    try:
        writer.write(f"{head}Content-Length: {len(data)}\r\n\r\n".encode() + data)
        response = await reader.read()
    finally:
        writer.close()
    if not response:
        raise ConnectionResetError(f"no response to {method} {target}")
    return int(response.split(maxsplit=2)[1]), response.partition(b"\r\n\r\n")[2]


class DockerCommands:
    """Each method raises RefusedError with Docker's message. `complete` runs a coroutine to its end."""

    def __init__(self, path, complete, api_version="1.44"):
        self._api_version = api_version
        self._path = path
        self._complete = complete

    async def send(self, method, target, body=None):
        status, data = await send_request(self._path, method, f"/v{self._api_version}{target}", body)
        if status >= 400:
            raise RefusedError(status, json.loads(data)["message"])
        return json.loads(data) if data else None

    def call(self, method, target, body=None):
        return self._complete(self.send(method, target, body))

    def create(self, name, network="weave", *, ip="", restart="no", host_config=(), **config):
        """Return the new container's ID."""
        body = {
            "Image": "busybox",
            "Cmd": ["sleep", "1d"],
            "HostConfig": {"NetworkMode": network, "RestartPolicy": {"Name": restart}, **dict(host_config)},
            **config,
        }
        if ip:
            body["NetworkingConfig"] = {"EndpointsConfig": {network: {"IPAMConfig": {"IPv4Address": ip}}}}
        return self.call("POST", f"/containers/create?name={name}", body)["Id"]

    def run(self, name, network="weave", **options):
        container_id = self.create(name, network, **options)
        self.start(name)
        return container_id

    def start(self, name):
        self.call("POST", f"/containers/{name}/start")

    def stop(self, *names):
        for name in names:
            self.call("POST", f"/containers/{name}/stop")

    def kill(self, name):
        self.call("POST", f"/containers/{name}/kill")

    def remove(self, name):
        self.call("DELETE", f"/containers/{name}?force=1")

    def inspect(self, name):
        return self.call("GET", f"/containers/{name}/json")

    def is_running(self, name):
        return self.inspect(name)["State"]["Running"]

    def endpoint(self, name, network="weave"):
        return self.inspect(name)["NetworkSettings"]["Networks"][network]

    def address(self, name, network="weave"):
        return self.endpoint(name, network)["IPAddress"]

    def create_network(self, name, driver, subnet, *, address_driver="", **fields):
        """Return the new network's ID."""
        ipam = {"Driver": address_driver or driver, "Config": [{"Subnet": subnet}], "Options": {}}
        return self.call(
            "POST", "/networks/create", {"Name": name, "Driver": driver, "IPAM": ipam, **fields}
        )["Id"]

    def remove_network(self, name):
        self.call("DELETE", f"/networks/{name}")

    def prune_networks(self):
        self.call("POST", "/networks/prune")

    def list_networks(self, name):
        return [row for row in self.call("GET", "/networks") if row["Name"] == name]

    def connect(self, network, name):
        self.call("POST", f"/networks/{network}/connect", {"Container": name})

    def disconnect(self, network, name):
        self.call("POST", f"/networks/{network}/disconnect", {"Container": name})
