from __future__ import annotations

import io
import tarfile
from typing import Any

import pytest

from tests.fakes.docker_client import pack_files
from tests.fakes.docker_engine import FakeEngine
from weave_cli import __version__
from weave_cli.base.constants import COMPONENT_LABEL, LABEL, SWARM_DRIVER
from weave_cli.deploy.managed_plugin import create_managed, disable_managed, pack_plugin, remove_managed
from weave_cli.engine.lookup import find_managed
from weave_cli.engine.managed_spec import make_config


def _config(*arguments: str, address: str = "127.0.0.1:1234", content: str = "abc") -> dict[str, Any]:
    volume, variables = "/volumes/weavedb/_data", ("PATH=/weave/bin", "PYTHONPATH=/a:/b=c")
    return make_config(
        arguments, address, volume=volume, socket="/run/docker.sock", variables=variables, content=content
    )


CONFIG = _config()


def test_config_has_network_driver_host_network_and_capabilities() -> None:
    assert CONFIG["interface"] == {"types": ["docker.networkdriver/1.0"], "socket": "weave-swarm.sock"}
    assert CONFIG["network"] == {"type": "host"}
    assert CONFIG["linux"] == {"capabilities": ["CAP_NET_ADMIN", "CAP_NET_RAW"]}
    assert {mount["source"]: mount["options"] for mount in CONFIG["mounts"]} == {
        "/volumes/weavedb/_data": ["bind", "rw"],
        "/proc/sys/net": ["bind", "rw"],
        "/run": ["bind", "ro"],
    }


def test_config_has_variables_for_python_docker_and_router() -> None:
    assert {entry["name"]: entry["value"] for entry in CONFIG["env"]} == {
        "PATH": "/weave/bin",
        "PYTHONPATH": "/a:/b=c",
        "WEAVE_HTTP_ADDR": "127.0.0.1:1234",
        "DOCKER_HOST": "unix:///weave/docker/docker.sock",
        "WEAVE_RESTARTED": "yes",
        "WEAVE_PLUGIN_VERSION": __version__,
        "WEAVE_PLUGIN_CONTENT": "abc",
    }


def test_options_are_in_the_entrypoint() -> None:
    entrypoint = _config("--log-level=debug", "--no-multicast-route")["entrypoint"]
    assert entrypoint[:3] == ["python", "-m", "weave_cli.plugin"]
    assert {"--managed", "--log-level=debug", "--no-multicast-route"} <= set(entrypoint)


def test_archive_has_config_and_root_file_system() -> None:
    exported = io.BytesIO()
    with tarfile.open(fileobj=exported, mode="w") as archive:
        for name, kind, target in (
            ("a/", tarfile.DIRTYPE, ""),
            ("a/link", tarfile.SYMTYPE, "/b"),
            ("a/twin", tarfile.LNKTYPE, "a/file"),
            (".dockerenv", tarfile.REGTYPE, ""),
        ):
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = kind, target
            archive.addfile(entry)
    data = pack_files({"a/file": b"x" * 3000})[:3584] + exported.getvalue()
    chunks = (data[start : start + 501] for start in range(0, len(data), 501))
    with tarfile.open(fileobj=io.BytesIO(b"".join(pack_plugin({"env": []}, chunks)))) as packed:
        members = {member.name: (member.type, member.linkname, member.size) for member in packed}
    assert members == {
        "config.json": (tarfile.REGTYPE, "", 11),
        "rootfs": (tarfile.DIRTYPE, "", 0),
        "rootfs/a/file": (tarfile.REGTYPE, "", 3000),
        "rootfs/a": (tarfile.DIRTYPE, "", 0),
        "rootfs/a/link": (tarfile.SYMTYPE, "/b", 0),
        "rootfs/a/twin": (tarfile.LNKTYPE, "rootfs/a/file", 0),
    }


def test_created_plugin_is_recognized() -> None:
    engine = FakeEngine(root_files={"bin/python": b"1"})
    assert find_managed(engine.client) is None
    create_managed(engine.client, CONFIG, image="weave-cli:1")
    assert engine.plugins[SWARM_DRIVER].files == ("config.json", "rootfs", "rootfs/bin/python")
    assert engine.containers == {}
    plugin = find_managed(engine.client)
    assert plugin is not None and not plugin.is_enabled and plugin.version == __version__
    assert plugin.matches_config(CONFIG)
    for other in (_config("--log-level=debug"), _config(address="127.0.0.1:6784"), _config(content="d")):
        assert not plugin.matches_config(other)


def test_leftover_export_container_counts_as_stale_helper(monkeypatch: pytest.MonkeyPatch) -> None:
    engine = FakeEngine()

    def die(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    client = engine.client
    monkeypatch.setattr(client.api, "export", die)
    monkeypatch.setattr(client.api, "remove_container", lambda *_, **__: None)
    with pytest.raises(KeyboardInterrupt):
        create_managed(client, CONFIG, image="weave-cli:1")
    (leftover,) = engine.containers.values()
    assert leftover.labels.items() >= {LABEL: __version__, COMPONENT_LABEL: "helper"}.items()


def test_disabling_and_removing_are_idempotent() -> None:
    engine = FakeEngine()
    disable_managed(engine.client)
    remove_managed(engine.client)
    create_managed(engine.client, CONFIG, image="weave-cli:1")
    disable_managed(engine.client)
    remove_managed(engine.client)
    assert engine.plugins == {}
