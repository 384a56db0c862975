"""The Docker SDK's calls, applied to the state of a `FakeEngine`."""

from __future__ import annotations

import io
import json
import tarfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, ClassVar
from urllib.parse import quote, urlencode
from uuid import uuid4

from docker.errors import NotFound, NullResource

from tests.fakes.docker_engine import FakeEngine, FakeImage, FakePlugin, refusal
from weave_cli import __version__
from weave_cli.base.constants import LABEL
from weave_cli.engine.connection.client import Docker

__all__ = ["FakeSdkClient", "pack_files", "refusal"]


class FakeSdkClient:
    """What `FakeEngine.client` returns."""

    api_version = "1.41"
    facts = Docker.facts
    read_log = Docker.read_log

    def __init__(self, engine: FakeEngine) -> None:
        self.api = _Api(engine)
        self.images = SimpleNamespace(
            get=engine.get_image, list=lambda filters: engine.list_images({"label": [filters["label"]]})
        )


@dataclass
class _Api:
    engine: FakeEngine
    api_version: ClassVar[str] = "1.41"
    base_url: ClassVar[str] = ""
    timeout: ClassVar[int] = 60

    def ping(self) -> bool:
        return next(self.engine.pings, True)

    def info(self) -> Any:
        return self.engine.read("/info")

    def events(self, *, since: int, until: str, decode: bool) -> Iterator[Any]:
        return iter(self.engine.past_events)

    def containers(self, *, all: bool, filters: Mapping[str, list[str]] | None = None, limit: int = 0) -> Any:  # noqa: A002
        query = urlencode({"all": int(all), "limit": limit, "filters": json.dumps(filters or {})})
        return self.engine.read(f"/containers/json?{query}")

    def inspect_container(self, key: str) -> Any:
        if not key:
            raise NullResource
        return self.engine.read(f"/containers/{quote(key, safe='')}/json")

    def inspect_image(self, name: str) -> Any:
        return self.engine.read(f"/images/{name}/json")

    def networks(self) -> Any:
        return self.engine.read("/networks")

    def inspect_network(self, key: str) -> Any:
        return self.engine.read(f"/networks/{quote(key, safe='')}")

    def inspect_plugin(self, name: str) -> Any:
        return self.engine.read(f"/plugins/{name}/json")

    def logs(self, key: str, *, tail: int) -> bytes:
        return "\n".join(self.engine.get_container(key).log.splitlines()[-tail:]).encode()

    def create_host_config(self, **options: Any) -> dict[str, Any]:
        return options

    def create_container(self, image: str, **options: Any) -> dict[str, Any]:
        name = options.get("name") or f"nameless-{uuid4()}"
        if name in self.engine.containers:
            raise refusal(f'Conflict. The container name "/{name}" is already in use', 409)
        container = self.engine.add_container(
            name,
            image=image,
            command=options["command"],
            labels=options.get("labels", {}),
            host_config=options.get("host_config", {}),
            environment=options.get("environment", {}),
            stop_timeout_s=options.get("stop_timeout"),
        )
        self.engine.calls.append(f"create {container.name}")
        return {"Id": container.id}

    def create_container_from_config(self, config: Mapping[str, Any], name: str) -> dict[str, Any]:
        return self.create_container(
            config["Image"],
            name=name,
            command=config["Cmd"],
            labels=config["Labels"],
            host_config=config["HostConfig"],
        )

    def update_container(self, key: str, *, restart_policy: Mapping[str, Any]) -> None:
        self.engine.get_container(key).host_config["RestartPolicy"] = restart_policy

    def rename(self, key: str, name: str) -> None:
        if name in self.engine.containers:
            raise refusal(f'Conflict. The container name "/{name}" is already in use', 409)
        container = self.engine.get_container(key)
        self.engine.calls.append(f"rename {container.name}")
        self.engine.containers[name] = self.engine.containers.pop(container.name)
        container.name = name

    def get_archive(self, key: str, path: str) -> tuple[Iterator[bytes], dict[str, Any]]:
        files = self.engine.get_container(key).files
        if path not in files:
            raise NotFound(f"no such file: {path}")
        return iter([pack_files({path.rpartition("/")[2]: files[path][1]})]), {}

    def put_archive(self, key: str, path: str, data: bytes) -> bool:
        container = self.engine.get_container(key)
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            for entry in archive:
                raw = archive.extractfile(entry)
                assert raw is not None
                container.files[f"{path}/{entry.name}"] = (entry.mode, raw.read())
        return True

    def start(self, key: str) -> None:
        container = self.engine.get_container(key)
        if self.engine.start_errors:
            raise refusal(self.engine.start_errors.pop())
        container.status, container.pid, container.error = "running", 4242, ""
        self.engine.calls.append(f"start {container.name}")
        if self.engine.on_start:
            self.engine.on_start(container)

    def stop(self, key: str, *, timeout: int) -> None:
        container = self.engine.get_container(key)
        container.status, container.pid = "exited", 0
        self.engine.calls.append(f"stop {container.name}")

    def restart(self, key: str, *, timeout: int) -> None:
        self.engine.calls.append(f"restart {self.engine.get_container(key).name}")

    def kill(self, key: str) -> None:
        container = self.engine.get_container(key)
        if container.status != "running":
            raise refusal(f"Container {key} is not running", 409)
        container.status, container.pid = "exited", 0
        self.engine.calls.append(f"kill {container.name}")

    def remove_container(self, key: str, *, force: bool, v: bool = False) -> None:
        container = self.engine.get_container(key)
        del self.engine.containers[container.name]
        self.engine.calls.append(f"remove {container.name}")

    def import_image_from_stream(
        self, stream: Iterator[bytes], *, repository: str, tag: str, changes: list[str]
    ) -> str:
        image = FakeImage(
            "sha256:new", f"{repository}:{tag}", {}, changes=changes, size=sum(map(len, stream))
        )
        if self.engine.import_error:
            result = {"error": self.engine.import_error}
        else:
            for previous in self.engine.list_images({"reference": [image.name]}):
                previous.name = ""
            self.engine.images.append(image)
            result = {"status": image.id}
        return "".join(json.dumps(line) + "\r\n" for line in ({"status": "Importing"}, result))

    def remove_image(self, key: str) -> None:
        if any(container.image == key for container in self.engine.containers.values()):
            raise refusal("conflict: image is being used", 409)
        self.engine.images.remove(self.engine.get_image(key))

    def create_volume(self, name: str, *, labels: Mapping[str, str]) -> dict[str, Any]:
        self.engine.volumes.add(name)
        return self.inspect_volume(name)

    def inspect_volume(self, name: str) -> dict[str, Any]:
        if name not in self.engine.volumes:
            raise NotFound(f"no such volume: {name}")
        labels = None if name in self.engine.unlabelled_volumes else {LABEL: __version__}
        volume = {"Name": name, "Driver": "local", "Mountpoint": f"/volumes/{name}/_data", "Labels": labels}
        return volume | self.engine.volume_details.get(name, {})

    def remove_volume(self, name: str, *, force: bool = False) -> None:
        if name not in self.engine.volumes and not force:
            raise NotFound(f"no such volume: {name}")
        self.engine.volumes.discard(name)
        self.engine.calls.append(f"remove volume {name}")

    def create_network(self, name: str, **options: Any) -> dict[str, Any]:
        if any(row["Name"] == name for row in self.engine.network_rows):
            raise refusal(f"network with name {name} already exists", 409)
        self.engine.add_network_row(
            name,
            options["driver"],
            address_driver=options["ipam"]["Driver"],
            options=options["options"],
            config=[
                {key: value for key, value in pool.items() if value} for pool in options["ipam"]["Config"]
            ],
            labels=options["labels"],
        )
        return {"Id": name}

    def remove_network(self, key: str) -> None:
        network = self.engine.get_network(key)
        if network.attached:
            raise refusal(f"error while removing network: network {network.name} has active endpoints", 403)
        self.engine.network_rows = [row for row in self.engine.network_rows if row["Id"] != network.id]
        self.engine.calls.append(f"remove network {network.name}")

    def disconnect_container_from_network(self, container_key: str, key: str, *, force: bool) -> None:
        network = self.engine.get_network(key)
        keys = [endpoint for endpoint, name in network.attached.items() if container_key in (endpoint, name)]
        if not keys:
            raise refusal(f"container {container_key} is not connected to network {network.name}", 403)
        del network.attached[keys[0]]
        self.engine.calls.append(f"disconnect {container_key}")

    def enable_plugin(self, name: str, *, timeout: int) -> None:
        self.engine.get_plugin(name).is_enabled = True
        self.engine.calls.append(f"enable {name}")

    def disable_plugin(self, name: str, *, force: bool) -> None:
        plugin = self.engine.get_plugin(name)
        if not plugin.is_enabled:
            raise refusal(f"plugin {name} is already disabled")
        plugin.is_enabled = False
        self.engine.calls.append(f"disable {name}")

    def remove_plugin(self, name: str, *, force: bool) -> None:
        self.engine.get_plugin(name)
        del self.engine.plugins[name]
        self.engine.calls.append(f"remove plugin {name}")

    def export(self, key: str, *, chunk_size: int) -> Iterator[bytes]:
        """The root file system of a container, in chunks that are not aligned to tar blocks."""
        data = pack_files(self.engine.root_files)
        return (data[start : start + 700] for start in range(0, len(data), 700))

    def request(
        self, method: str, url: str, *, params: Mapping[str, str], data: Iterator[bytes], **_: Any
    ) -> None:
        assert (method, url) == ("POST", "/v1.41/plugins/create")
        if params["name"] in self.engine.plugins:
            raise refusal(f"plugin {params['name']} already exists", 409)
        with tarfile.open(fileobj=io.BytesIO(b"".join(data))) as archive:
            config = archive.extractfile("config.json")
            assert config is not None
            self.engine.plugins[params["name"]] = FakePlugin(
                id=f"plugin-{len(self.engine.calls)}",
                config=json.loads(config.read()),
                files=tuple(archive.getnames()),
            )
        self.engine.calls.append(f"create plugin {params['name']}")


def pack_files(files: Mapping[str, bytes]) -> bytes:
    """A tar archive of these files, given by path."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for path, data in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()
