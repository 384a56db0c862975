"""A `FakeEngine` that acts as Docker 28.5 does: it calls network plugins, writes files and reports events.

docker_server.py serves it. In tests/lab/plugin, test_fake_docker.py and test_engine_contract.py compare it
with real engines. Set `info["ServerVersion"]` for the differences of Docker 20.10 or 29.
Unlike them, it knows only IPv4, does not wait for a missing plugin, and applies no restart policy.
"""

import asyncio
import json
import secrets
import time
from collections import defaultdict
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from ipaddress import IPv4Network
from urllib.parse import quote

from docker.errors import APIError, NotFound

from tests.fakes.docker_commands import RefusedError, send_request
from tests.fakes.docker_engine import FakeContainer, FakeEngine, FakeImage

_BUILT_IN = ("bridge", "macvlan", "null", "default")
_GATEWAY = "docker_gwbridge"
_BRIDGE_NAME = "com.docker.network.bridge.name"
_UNCONNECTED = {"EndpointID": "", "IPAddress": "", "IPPrefixLen": 0, "MacAddress": ""}
#: Above the kernel's limit, so that no real process has such an ID.
_FIRST_PID = 5_000_000
MAX_EVENTS = 256


@dataclass
class _Container(FakeContainer):
    networks: dict = field(default_factory=dict)
    """Docker's EndpointSettings by network name, or by the ID that the user gave."""
    stale_networks: dict | None = None
    """What the list of containers shows after a failed Join, until the next start."""
    exit_status: int = 0
    started_at: str = "0001-01-01T00:00:00Z"
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held during each change. `inspect` waits for it, but the list of containers does not."""
    unlocked: asyncio.Event = field(default_factory=asyncio.Event)

    def to_row(self):
        status = f"Exited ({self.exit_status})" if self.status == "exited" else self.status
        omitted = dict.fromkeys(("Aliases", "DNSNames", "Links"))
        entries = self.stale_networks or self.networks
        networks = {"Networks": {key: entry | omitted for key, entry in entries.items()}}
        return {**super().to_row(), "Status": status, "NetworkSettings": networks}

    def to_details(self):
        details = super().to_details()
        details["Created"] = datetime.fromtimestamp(self.created_at, UTC).isoformat()
        details["State"] |= {"ExitCode": self.exit_status}
        details["Config"]["Env"] = [f"{name}={value}" for name, value in self.environment.items()]
        return {**details, "Args": [*self.entrypoint, *self.command][1:]}

    def _network_settings(self):
        return {"Networks": self.networks}


class DockerDaemon(FakeEngine):
    """Its methods raise RefusedError or APIError. `root` is the host's root directory."""

    def __init__(self, root, kernel):
        super().__init__(images=[FakeImage("sha256:0", "busybox")])
        self.info = {"ServerVersion": "28.5.2", "DockerRootDir": "/var/lib/docker"}
        self.plugin_directory = root / "run/docker/plugins"
        self.containers_directory = root / "var/lib/docker/containers"
        self.containers_directory.mkdir(parents=True)
        self.subscribers = []
        #: The `default-network-opts` for bridges.
        self.bridge_defaults = {}
        #: Containers that ignore the stop signal, and are killed after ten seconds.
        self.slow_to_stop = set()
        #: The exit status of containers whose program ends at once, by name.
        self.exits_at_once = {}
        #: The errors of all Join calls. Each costs a container its network on Docker 29.0 to 29.9.
        self.failed_joins = []
        self._kernel = kernel
        self._endpoints = defaultdict(dict)
        self._pool_ids = {}
        self._activated = set()
        self._next_pid = _FIRST_PID
        self.add_network_row(secrets.token_hex(32), "null", name="none", address_driver="default")

    # Networks

    async def create_network(self, body):
        row = await self._add_network(body)
        self._report_network("create", row)
        return row["Id"]

    async def _add_network(self, body):
        name, driver = body["Name"], body.get("Driver") or "bridge"
        if name in ("bridge", "host", "none", "default"):
            raise RefusedError(403, f"operation is not permitted on predefined {name} network")
        if name == "container" and not self.is_before("29.8"):
            raise RefusedError(403, 'network name "container" is reserved and cannot be created')
        is_checked = body.get("CheckDuplicate") or not self.is_before_25
        if is_checked and any(row["Name"] == name for row in self.network_rows):
            raise RefusedError(409, f"network with name {name} already exists")
        ipam = body.get("IPAM") or {}
        address_driver = ipam.get("Driver") or "default"
        subnet = (ipam.get("Config") or [{"Subnet": f"172.{18 + len(self.network_rows)}.0.0/16"}])[0][
            "Subnet"
        ]
        options = {**(self.bridge_defaults if driver == "bridge" else {}), **(body.get("Options") or {})}
        network_id = secrets.token_hex(32)
        for plugin in (driver, address_driver):
            await self._activate(plugin)
        pool = {"AddressSpace": "LocalDefault", "Pool": subnet}
        if address_driver not in _BUILT_IN:
            pool["AddressSpace"] = "weavelocal"
            request = {**pool, "SubPool": "", "Options": ipam.get("Options"), "V6": False}
            reply = await self._call(address_driver, "IpamDriver.RequestPool", request)
            self._pool_ids[network_id] = reply["PoolID"]
        generic = {"com.docker.network.generic": options}
        internal = {"com.docker.network.internal": True} if body.get("Internal") else {}
        request = {"NetworkID": network_id, "Options": generic | internal, "IPv4Data": [pool]}
        await self._call(driver, "NetworkDriver.CreateNetwork", request)
        row = {
            "Id": network_id,
            "Name": name,
            "Driver": driver,
            "Scope": "local",
            "Created": _now(),
            "IPAM": {
                "Driver": address_driver,
                "Config": [{"Subnet": subnet}],
                "Options": ipam.get("Options"),
            },
            "Options": options,
            "Labels": body.get("Labels") or {},
            "Internal": bool(body.get("Internal")),
            "EnableIPv6": bool(body.get("EnableIPv6")),
            "ConfigOnly": bool(body.get("ConfigOnly")),
        }
        if row["ConfigOnly"]:
            row["Driver"] = "null"
        elif _BRIDGE_NAME in options:
            self._kernel.add_link(options[_BRIDGE_NAME])
        self.network_rows.append(row)
        return row

    async def remove_network(self, key):
        row = self._get_row(key)
        if self._endpoints[row["Id"]]:
            raise RefusedError(
                403, f"error while removing network: network {row['Name']} has active endpoints"
            )
        self.network_rows.remove(row)
        if pool_id := self._pool_ids.pop(row["Id"], None):
            await self._release(row, pool_id, _read_subnet(row).network_address)
            await self._try(row["IPAM"]["Driver"], "IpamDriver.ReleasePool", {"PoolID": pool_id})
        await self._try(row["Driver"], "NetworkDriver.DeleteNetwork", {"NetworkID": row["Id"]})
        if not row.get("ConfigOnly"):
            self._kernel.remove_link((row["Options"] or {}).get(_BRIDGE_NAME))
        self._report_network("destroy", row)

    async def prune_networks(self):
        for row in list(self.network_rows):
            if row["Name"] != "none" and not self._endpoints[row["Id"]]:
                await self.remove_network(row["Id"])
        self.report("network", "prune", "")

    async def connect(self, key, container, settings):
        row = self._get_row(key)
        async with self.holding(container):
            if container.id in self._endpoints[row["Id"]]:
                raise RefusedError(
                    403, f"endpoint with name {container.name} already exists in network {key}"
                )
            container.networks[row["Name"]] = {"NetworkID": "", **_UNCONNECTED, **settings}
            if container.is_running:
                await self._join(container, row)

    async def disconnect(self, key, container):
        async with self.holding(container):
            if key not in container.networks:
                key = self._get_row(key)["Name"]
            if key not in container.networks:
                raise RefusedError(500, f"container {container.id} is not connected to network {key}")
            await self._leave(container, container.networks[key])
            del container.networks[key]

    # Containers

    def unlock(self, key):
        super().unlock(key)
        self.get_container(key).unlocked.set()

    @asynccontextmanager
    async def holding(self, container):
        """Wait for earlier requests about the container, and for `unlock`."""
        name = container.name
        self.waiting.append(name)
        async with container.lock:
            while container.is_locked:
                container.unlocked.clear()
                await container.unlocked.wait()
            self.waiting.remove(name)
            yield

    def _check_name(self, name):
        if name in self.containers:
            raise RefusedError(409, f'Conflict. The container name "/{name}" is already in use')

    def create_container(self, name, body):
        self._check_name(name)
        self.get_image(body["Image"])
        endpoints = (body.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
        if len(endpoints) > 1 and self.is_before_25:
            raise RefusedError(400, "Container cannot be connected to network endpoints")
        # An ID that began with a name such as "a" or "db" would be taken for that container.
        container_id = "0" + secrets.token_hex(32)[1:]
        container = self.containers[name] = _Container(
            id=container_id,
            name=name,
            entrypoint=tuple(body.get("Entrypoint") or ()),
            command=body["Cmd"],
            labels=body.get("Labels") or {},
            host_config=body["HostConfig"],
            environment=dict(entry.split("=", 1) for entry in body.get("Env") or ()),
            hostname=body.get("Hostname") or container_id[:12],
            domainname=body.get("Domainname") or "",
            created_at=time.time(),
        )
        mode = container.host_config["NetworkMode"]
        if mode.startswith("container:"):
            container.host_config["NetworkMode"] = f"container:{self.get_container(mode[10:]).id}"
        else:
            for key, settings in (endpoints or {self._find_name(mode): {}}).items():
                is_full_id = key == mode and key in self.networks
                container.networks[self._find_name(key) if is_full_id else key] = {
                    "NetworkID": "",
                    **_UNCONNECTED,
                    **settings,
                }
        (self.containers_directory / container_id).mkdir()
        self._report_container("create", container)
        return container_id

    async def start(self, container):
        async with self.holding(container):
            if container.is_running:
                return
            directory = self.containers_directory / container.id
            (directory / "hostname").write_text(container.hostname)
            (directory / "hosts").write_text("127.0.0.1\tlocalhost\n")
            container.hosts_path = f"/var/lib/docker/containers/{container.id}/hosts"
            container.stale_networks = None
            try:
                await self._set_up_networks(container)
            except RefusedError as error:
                container.error, container.exit_status = str(error), container.exit_status or 128
                for settings in container.networks.values():
                    await self._leave(container, settings, has_failed=True)
                raise
            finally:
                (directory / "config.v2.json").write_text("{}")
            self._next_pid += 1
            container.status, container.pid = "running", self._next_pid
            container.error, container.exit_status, container.started_at = "", 0, _now()
            details = container.to_details()
            (directory / "hostconfig.json").write_text(json.dumps(details.pop("HostConfig")))
            (directory / "config.v2.json").write_text(json.dumps(details))
            self._report_container("start", container)
            if self.on_start:
                self.on_start(container)
        if container.name in self.exits_at_once:
            await self.exit(container, self.exits_at_once[container.name])

    async def stop(self, container):
        if container.is_running:
            self._report_container("kill", container, signal="15")
            if container.name in self.slow_to_stop:
                await asyncio.sleep(10)
                await self.kill(container)
            await self.exit(container, 143)

    async def kill(self, container):
        if not container.is_running:
            raise RefusedError(409, f"container {container.id} is not running")
        self._report_container("kill", container, signal="9")
        await self.exit(container, 137)

    async def exit(self, container, status):
        """End the container's program."""
        async with self.holding(container):
            if container.is_running:
                self._kernel.end_process(container.pid)
                for settings in container.networks.values():
                    await self._leave(container, settings)
                container.status, container.exit_status, container.finished_at = "exited", status, _now()
                self._report_container("die", container, exitCode=str(status))

    async def remove_container(self, container, *, force=True):
        if container.is_running and not force:
            raise RefusedError(409, "cannot remove container: container is running")
        if container.is_running:
            await self.kill(container)
        del self.containers[container.name]
        self._report_container("destroy", container)

    def rename(self, container, name):
        self._check_name(name)
        old_name, container.name = container.name, name
        self.containers = {each.name: each for each in self.containers.values()}
        self._report_container("rename", container, oldName=f"/{old_name}")

    def forget(self, container):
        """Lose a running container without a call or an event, as in a crash."""
        del self.containers[container.name]
        for endpoints in self._endpoints.values():
            if endpoint := endpoints.pop(container.id, None):
                self._kernel.move_to_host(endpoint["link"])

    # Endpoints

    async def _set_up_networks(self, container):
        kind, _, owner = container.host_config["NetworkMode"].partition(":")
        if kind == "container" and not self.get_container(owner).is_running:
            raise RefusedError(409, f"cannot join network namespace of a non running container: {owner}")
        for key, settings in list(container.networks.items()):
            try:
                row = self._get_row(settings["NetworkID"] or key)
            except NotFound as error:
                raise RefusedError(404, f"failed to set up container networking: {error.args[0]}") from None
            if key == row["Id"]:  # a short ID stays, as a second key of the endpoint
                del container.networks[key]
            container.networks[row["Name"]] = settings
            if not settings["EndpointID"]:
                await self._join(container, row)

    async def _join(self, container, row):
        settings = container.networks[row["Name"]]
        former_id = settings["NetworkID"]
        settings["NetworkID"] = row["Id"]
        driver = row["Driver"]
        if driver == "null":
            return
        fixed = (settings.get("IPAMConfig") or {}).get("IPv4Address") or ""
        cidr = await self._request_address(row, fixed, container.name)
        address, _, prefix_len = cidr.partition("/")
        ids = {"NetworkID": row["Id"], "EndpointID": secrets.token_hex(32)}
        endpoint = {
            "Name": container.name,
            "EndpointID": ids["EndpointID"],
            "IPv4Address": cidr,
            "link": None,
        }
        try:
            cidr6 = f"fd00::{address}/64" if row.get("EnableIPv6") else ""
            interface = {"Address": cidr, "AddressIPv6": cidr6, "MacAddress": ""}
            request = {**ids, "Interface": interface, "Options": settings.get("DriverOpts") or {}}
            reply = await self._call(driver, "NetworkDriver.CreateEndpoint", request)
        except RefusedError:
            await self._release(row, self._pool_ids.get(row["Id"]), address)
            raise
        mac = reply.get("Interface", {}).get("MacAddress", "")
        connected = {
            "EndpointID": ids["EndpointID"],
            "IPAddress": address,
            "IPPrefixLen": int(prefix_len),
            "MacAddress": mac,
        }
        self._endpoints[row["Id"]][container.id] = endpoint
        try:
            sandbox = f"/var/run/docker/netns/{container.id[:12]}"
            reply = await self._call(driver, "NetworkDriver.Join", {**ids, "SandboxKey": sandbox})
        except RefusedError as error:
            self.failed_joins.append(str(error))
            if self.is_before_29:
                container.stale_networks = {**container.networks, row["Name"]: settings | connected}
            else:
                await self._try(driver, "NetworkDriver.Leave", ids)
                if self.is_before("29.10") or container.is_running:
                    del container.networks[row["Name"]]
                else:
                    settings["NetworkID"] = former_id
                    if not former_id:  # the cleanup finds it by its name
                        self._report_network("disconnect", row, container=container.id)
            await self._delete_endpoint(row, container)
            raise
        if driver not in _BUILT_IN:
            endpoint["link"] = reply["InterfaceName"]["SrcName"]
            routes = [route["Destination"] for route in reply["StaticRoutes"]]
            self._kernel.move_to_container(endpoint["link"], cidr, routes)
            if not row["Internal"]:
                await self._join_gateway(container)
        with (self.containers_directory / container.id / "hosts").open("a") as file:
            file.write(self._format_host(row, address, container))
        await self._try(driver, "NetworkDriver.EndpointOperInfo", ids)
        settings |= connected
        self._report_network("connect", row, container=container.id)

    async def _join_gateway(self, container):
        if not any(row["Name"] == _GATEWAY for row in self.network_rows):
            options = {
                _BRIDGE_NAME: _GATEWAY,
                "com.docker.network.bridge.enable_icc": "false",
                "com.docker.network.bridge.enable_ip_masquerade": "true",
            }
            await self._add_network({"Name": _GATEWAY, "Options": options})
        self._endpoints[self._get_row(_GATEWAY)["Id"]][container.id] = {"Name": "gateway", "link": None}

    async def _leave(self, container, settings, *, has_failed=False):
        if not settings["EndpointID"]:
            if has_failed and settings["NetworkID"] in self.networks:
                self._report_network(
                    "disconnect", self._get_row(settings["NetworkID"]), container=container.id
                )
            return
        row = self._get_row(settings["NetworkID"])
        ids = {"NetworkID": row["Id"], "EndpointID": settings["EndpointID"]}
        await self._try(row["Driver"], "NetworkDriver.Leave", ids)
        file = self.containers_directory / container.id / "hosts"
        file.write_text(
            file.read_text().replace(self._format_host(row, settings["IPAddress"], container), "")
        )
        await self._delete_endpoint(row, container)
        settings |= _UNCONNECTED
        if not any(entry["EndpointID"] for entry in container.networks.values()):
            for endpoints in self._endpoints.values():
                endpoints.pop(container.id, None)
        self._report_network("disconnect", row, container=container.id)

    async def _delete_endpoint(self, row, container):
        endpoint = self._endpoints[row["Id"]].pop(container.id)
        self._kernel.move_to_host(endpoint["link"])
        ids = {"NetworkID": row["Id"], "EndpointID": endpoint["EndpointID"]}
        await self._try(row["Driver"], "NetworkDriver.DeleteEndpoint", ids)
        await self._release(row, self._pool_ids.get(row["Id"]), endpoint["IPv4Address"].partition("/")[0])

    def _format_host(self, row, address, container):
        """The container's own line in /etc/hosts."""
        is_mapped = row["Driver"] not in _BUILT_IN and self.is_before_29
        return f"{'::ffff:' if is_mapped else ''}{address}\t{container.hostname}\n"

    async def _request_address(self, row, fixed, name):
        if pool_id := self._pool_ids.get(row["Id"]):
            options = None if self.is_before_29 else {"com.docker.network.endpoint.name": name}
            request = {"PoolID": pool_id, "Address": fixed, "Options": options}
            return (await self._call(row["IPAM"]["Driver"], "IpamDriver.RequestAddress", request))["Address"]
        subnet = _read_subnet(row)
        used = {endpoint["IPv4Address"] for endpoint in self._endpoints[row["Id"]].values()}
        cidrs = (f"{fixed or subnet[number]}/{subnet.prefixlen}" for number in range(2, 255))
        return next(cidr for cidr in cidrs if cidr not in used)

    async def _release(self, row, pool_id, address):
        request = {"PoolID": pool_id, "Address": str(address)}
        await self._try(row["IPAM"]["Driver"], "IpamDriver.ReleaseAddress", request)

    def _find_name(self, key):
        with suppress(APIError):
            return self.get_network(key).name
        return key

    def _get_row(self, key):
        network_id = self.get_network(key).id
        return next(row for row in self.network_rows if row["Id"] == network_id)

    def _inspect_network(self, network):
        return {**self._get_row(network.id), "Containers": self._endpoints[network.id]}

    # Plugins

    async def _activate(self, plugin):
        if plugin in _BUILT_IN or plugin in self._activated:
            return
        if not (self.plugin_directory / f"{plugin}.sock").exists():
            raise RefusedError(404, f'plugin "{plugin}" not found')
        for interface in (await self._call(plugin, "Plugin.Activate", None))["Implements"]:
            await self._call(plugin, f"{interface}.GetCapabilities", None)
        await self._call(plugin, "IpamDriver.GetDefaultAddressSpaces", None)
        self._activated.add(plugin)

    async def _call(self, plugin, method, body):
        if plugin in _BUILT_IN:
            return {}
        try:
            status, data = await send_request(
                self.plugin_directory / f"{plugin}.sock", "POST", f"/{method}", body
            )
        except OSError as error:
            path = f"/run/docker/plugins/{plugin}.sock"
            url = f"http://{quote(path, safe='')}/{method}"
            raise RefusedError(500, f'Post "{url}": dial unix {path}: connect: {error.strerror}') from None
        if status != 200:
            raise RefusedError(
                500, f"{method}: {json.loads(data)['Err'] if status == 500 else data.decode()}"
            )
        return json.loads(data)

    async def _try(self, plugin, method, body):
        with suppress(RefusedError):
            await self._call(plugin, method, body)

    # Events

    def report(self, kind, action, actor, **attributes):
        event = {"Type": kind, "Action": action, "Actor": {"ID": actor, "Attributes": attributes}}
        event["timeNano"] = time.time_ns()
        self.past_events = [*self.past_events, event][-MAX_EVENTS:]
        for subscriber in self.subscribers:
            subscriber.put_nowait(event)

    def _report_container(self, action, container, **attributes):
        self.report(
            "container", action, container.id, **{**container.labels, **attributes}, name=container.name
        )

    def _report_network(self, action, row, **attributes):
        self.report("network", action, row["Id"], name=row["Name"], type=row["Driver"], **attributes)


def _read_subnet(row):
    return IPv4Network(row["IPAM"]["Config"][0]["Subnet"])


def _now():
    return datetime.now(UTC).isoformat()
