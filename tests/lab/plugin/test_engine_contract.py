"""The fake engine and real ones respond alike: lookups, filters, errors, locks and events.

Each function yields what it observes. test_fake_docker.py compares the calls to plugins.
"""

import asyncio
import json
import os
import re
import socket
import tempfile
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.fakes.container_kernel import FakeKernel
from tests.fakes.docker_commands import DockerCommands, RefusedError, send_request
from tests.fakes.docker_daemon import DockerDaemon
from tests.fakes.docker_server import DockerServer
from tests.lab.harness.matrix import on_engines
from weave_cli.engine.container_values import read_row_name

_API_VERSIONS = {"20.10": "1.41", "28.5": "1.44"}
_PHRASES = re.compile("is ambiguous|is not connected|already exists|is not running|active endpoints")


class Engine(DockerCommands):
    """`locked` holds the lock of a container for a block."""

    def __init__(self, path, runner, version, locked):
        super().__init__(path, runner.run, _API_VERSIONS[version])
        self.runner = runner
        self.locked = locked
        self.began = time.time()

    def ask(self, method, target, body=None):
        """Return the name in the response, or the status and the key words of the error."""
        try:
            return (self.call(method, target, body) or {}).get("Name", "done")
        except RefusedError as error:
            return error.status, _PHRASES.findall(str(error))

    def add_bridge(self, name, number):
        return self.create_network(name, "bridge", f"10.99.{number}.0/24", address_driver="default")

    def list_names(self, query="all=1", **filters):
        rows = self.call("GET", f"/containers/json?{query}&filters={quote(json.dumps(filters))}")
        return list(map(read_row_name, rows))

    def list_events(self, **filters):
        query = f"since={self.began:.6f}&until={time.time():.6f}&filters={quote(json.dumps(filters))}"
        _, lines = self.runner.run(send_request(self._path, "GET", f"/events?{query}"))
        events = map(json.loads, lines.splitlines())
        return [(event["Action"], event["Actor"]["Attributes"]["name"]) for event in events]


def observe_filters(docker):
    app = docker.add_bridge("app", 1)
    web = docker.run("web", "app", Labels={"a": "1", "b": "2"})
    job = docker.run("job", "app", Labels={"a": "2"})
    docker.call("POST", "/containers/job/kill")
    docker.create("web-new", "app")
    for query in ("all=0", "all=1", "limit=2"):
        yield query, docker.list_names(query)
    yield "status without all", docker.list_names("all=0", status=["exited", "created"])
    yield "IDs without all", docker.list_names("all=0", id=[web, job])
    yield "IDs", docker.list_names(id=[web[:12], job, "f" * 64])
    for labels in (["a"], ["a=2"], ["a", "b"]):
        yield labels, docker.list_names(label=labels)
    for name in ("web", "^/web$", "o"):
        yield name, docker.list_names(name=[name])
    for kind, key in {"name": "app", "part": "ap", "ID": app, "prefix": app[:5]}.items():
        yield f"network {kind}", docker.list_names(network=[key])
    yield "volume", docker.list_names(volume=["missing"])


def observe_events(docker):
    yield "containers", docker.list_events(type=["container"], event=["create", "start", "die"])
    yield "networks", docker.list_events(type=["network"], event=["create", "connect", "disconnect"])


def observe_errors(docker):
    docker.add_bridge("other", 2)
    for request in (
        ("GET", "/containers/missing/json"),
        ("GET", "/networks/missing"),
        ("GET", "/images/missing/json"),
        ("GET", "/plugins/missing/json"),
        ("DELETE", "/networks/app"),
        ("DELETE", "/containers/web"),
        ("POST", "/containers/job/kill"),
        ("POST", "/containers/web/start"),
        ("POST", "/containers/job/rename?name=web"),
        ("POST", "/networks/create", {"Name": "app", "CheckDuplicate": True}),
        ("POST", "/networks/create", {"Name": "host", "CheckDuplicate": True}),
        ("POST", "/networks/app/connect", {"Container": "web"}),
        ("POST", "/networks/other/disconnect", {"Container": "web"}),
        ("POST", "/networks/other/disconnect", {"Container": "job"}),
    ):
        yield request, docker.ask(*request)


def observe_locks(docker):
    for name in ("web", "job"):
        requests = (
            ("GET", f"/containers/{name}/json"),
            ("POST", "/networks/other/connect", {"Container": name}),
            ("POST", f"/containers/{name}/start"),
        )
        with docker.locked(name):
            tasks = [docker.runner.get_loop().create_task(docker.send(*request)) for request in requests]
            done, _ = docker.runner.run(asyncio.wait(tasks, timeout=0.5))
            assert not done
            yield "list", docker.list_names(), docker.list_names(network=["app"], label=["a"])
            yield "others", docker.ask("GET", "/containers/web-new/json"), docker.ask("GET", "/networks/app")
        docker.runner.run(asyncio.wait(tasks))
        yield "afterwards", [task.exception() for task in tasks], docker.is_running(name)


def observe_references(docker):
    app = docker.call("GET", "/networks/app")["Id"]
    kinds = {app: "ID", app[:12]: "short ID"}

    def describe():
        networks = docker.inspect("user")["NetworkSettings"]["Networks"]
        return sorted((kinds.get(key, key), entry["NetworkID"] == app) for key, entry in networks.items())

    for reference, ip in ((app, ""), (app, "10.99.1.9"), (app[:12], "10.99.1.9")):
        docker.create("user", reference, ip=ip)
        yield "created", kinds[reference], ip, describe()
        docker.start("user")
        yield "started", describe()
        docker.remove("user")
    docker.run("user", "app", NetworkingConfig={"EndpointsConfig": {"app": {"Aliases": ["alias"]}}})
    (row,) = docker.call("GET", "/containers/json?limit=1")
    yield "aliases in the list", row["NetworkSettings"]["Networks"]["app"]["Aliases"]
    docker.remove("user")
    twice = {
        "Image": "busybox",
        "Cmd": ["true"],
        "HostConfig": {"NetworkMode": "app"},
        "NetworkingConfig": {"EndpointsConfig": {"app": {}, app: {}}},
    }
    result = docker.ask("POST", "/containers/create?name=user", twice)
    yield "twice", describe() if result == "done" else result


def observe_lookups(docker):
    kinds = (
        ("/containers/{}/json", partial(docker.create, network="none")),
        ("/networks/{}", lambda name: docker.call("POST", "/networks/create", _template(name))["Id"]),
    )
    for path, create in kinds:
        ids = [create("first")]
        yield "prefix", docker.ask("GET", path.format(ids[0][:10]))
        named = create(ids[0][:10])
        yield "a name wins over a prefix", docker.call("GET", path.format(ids[0][:10]))["Id"] == named
        while len({key[0] for key in ids}) == len(ids):
            ids.append(create(f"more-{len(ids)}"))
        yield "shared prefix", docker.ask("GET", path.format(ids[-1][0]))
    yield "second of a name", docker.ask("POST", "/networks/create", _template("first"))
    for method in ("GET", "DELETE"):
        yield f"{method} by that name", docker.ask(method, "/networks/first")


def _template(name):
    """A network that needs neither a subnet nor a device."""
    return {"Name": name, "ConfigOnly": True}


def observe(docker):
    """Later steps use the containers of earlier ones."""
    steps = (
        observe_filters,
        observe_events,
        observe_errors,
        observe_locks,
        observe_references,
        observe_lookups,
    )
    return [(step.__name__, *observation) for step in steps for observation in step(docker)]


@contextmanager
def copying_into(path, name):
    """Begin a `docker cp`. Docker asks for the archive once it has the lock."""
    head = f"PUT /containers/{name}/archive?path=/ HTTP/1.1\r\nHost: docker\r\nExpect: 100-continue\r\n"
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect(os.fspath(path))
        sock.sendall(f"{head}Content-Length: 1024\r\n\r\n".encode())
        assert b"100 Continue" in sock.recv(1000)
        yield


def observe_fake(runner, root, version):
    daemon = DockerDaemon(root, FakeKernel())
    daemon.info["ServerVersion"] = version
    server = DockerServer(root / "docker.sock", daemon)
    server.api.versions = (_API_VERSIONS[version],) * 2
    runner.run(server.start())
    try:
        return observe(Engine(server.api.path, runner, version, daemon.locked))
    finally:
        runner.run(server.stop())


@pytest.mark.plain_hosts
@on_engines(*_API_VERSIONS)
def test_the_fake_responds_like_a_real_engine(host, engine):
    path = host.outside("/run/docker.sock")
    with asyncio.Runner() as runner, tempfile.TemporaryDirectory() as root:
        fake = observe_fake(runner, Path(root), engine)
        real = observe(Engine(path, runner, engine, partial(copying_into, path)))
    differences = [
        f"fake: {ours}\nreal: {theirs}" for ours, theirs in zip(fake, real, strict=True) if ours != theirs
    ]
    assert not differences, "\n".join(differences)
