"""Serves a `DockerDaemon` on a Unix socket, in the test's event loop."""

import asyncio
import json
from contextlib import suppress

from aiohttp import web
from docker.errors import APIError, NotFound

from tests.fakes.docker_api import FakeDockerApi, route, split_version
from tests.fakes.docker_commands import RefusedError


class DockerServer:
    """Containers keep running between `stop` and `start`, as with `live-restore`."""

    def __init__(self, path, daemon):
        self.api = FakeDockerApi(path, daemon, versions=("1.44", "1.51"))
        #: Clear it to accept requests without responding, as Docker does while it starts.
        self.is_ready = asyncio.Event()
        self.is_ready.set()
        self._daemon = daemon
        self._listener = None

    async def start(self):
        self._server = web.Server(self._handle, access_log=None)
        self._listener = await asyncio.get_running_loop().create_unix_server(self._server, str(self.api.path))

    async def stop(self):
        if self._listener is not None:
            self._listener.close()
            self._listener = None
            self.api.path.unlink(missing_ok=True)
            self.is_ready.set()
            for subscriber in self._daemon.subscribers:
                subscriber.put_nowait(None)
            await self._server.shutdown(0.001)

    async def _handle(self, request):
        self.api.requests.append(f"{request.method} {request.raw_path}")
        body = await request.json() if request.can_read_body else None
        await self.is_ready.wait()
        parts = split_version(request.path)[1].split("/")[1:]
        if parts == ["events"] and "/events" not in self.api.responses:
            return await self._stream_events(request)
        try:
            if request.method == "GET":
                status, document = await self._read(parts, request.raw_path)
            else:
                status, document = await self._change(request.method, parts, request.query, body)
        except NotFound as error:
            status, document = 404, {"message": error.args[0]}
        except APIError as error:
            status, document = error.status_code, {"message": error.explanation}
        except RefusedError as error:
            status, document = error.status, {"message": str(error)}
        headers = {"Api-Version": self.api.versions[1], "Server": "Docker/28.5.2 (linux)"}
        text = None if document is None else json.dumps(document)
        return web.Response(status=status, text=text, headers=headers, content_type="application/json")

    async def _read(self, parts, target):
        match parts:
            case ["_ping" | "version"]:
                return 200, {"Version": self._daemon.info["ServerVersion"]}
            case ["containers", key, "json"]:
                async with self._daemon.holding(self._daemon.get_container(key)):
                    pass
        return route(self.api, "GET", target)

    async def _change(self, method, parts, query, body):
        daemon = self._daemon
        match method, *parts:
            case "POST", "networks", "create":
                return 201, {"Id": await daemon.create_network(body)}
            case "POST", "networks", "prune":
                return 200, await daemon.prune_networks()
            case "POST", "networks", key, "connect":
                container = daemon.get_container(body["Container"])
                return 200, await daemon.connect(key, container, body.get("EndpointConfig") or {})
            case "POST", "networks", key, "disconnect":
                return 200, await daemon.disconnect(key, daemon.get_container(body["Container"]))
            case "DELETE", "networks", key:
                return 204, await daemon.remove_network(key)
            case "POST", "containers", "create":
                return 201, {"Id": daemon.create_container(query["name"], body), "Warnings": []}
            case "POST", "containers", key, ("start" | "stop" | "kill") as action:
                return 204, await getattr(daemon, action)(daemon.get_container(key))
            case "POST", "containers", key, "rename":
                return 204, daemon.rename(daemon.get_container(key), query["name"])
            case "DELETE", "containers", key:
                force = query.get("force", "").lower() in ("1", "true")
                return 204, await daemon.remove_container(daemon.get_container(key), force=force)
        raise NotFound("page not found")

    async def _stream_events(self, request):
        filters = json.loads(request.query.get("filters", "{}"))
        events = asyncio.Queue()
        if "until" in request.query:
            for event in (*self._daemon.past_events, None):
                events.put_nowait(event)
        response = web.StreamResponse()
        self._daemon.subscribers.append(events)
        try:
            with suppress(ConnectionError):
                await response.prepare(request)
                while event := await events.get():
                    values = {"event": event["Action"].partition(":")[0], "type": event["Type"]}
                    if all(values[kind] in wanted for kind, wanted in filters.items()):
                        await response.write(f"{json.dumps(event)}\n".encode())
        finally:
            self._daemon.subscribers.remove(events)
        return response
