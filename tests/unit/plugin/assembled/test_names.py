"""What the plugin passes on to weaveDNS follows its source, also if a daemon was down meanwhile."""

import asyncio
import json

import pytest

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.host.system.host_names import read_published_servers
from weave_cli.router_api.container_records import parse_record
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL

_WEAVE = "172.17.0.1"
_OLD = "192.0.2.1"
_NEW = "192.0.2.2"
#: It did not become a fallback server, so only the record has it.
_THIRD = "192.0.2.3"


def enable(host, file="/etc/docker/daemon.json", upstream=(_OLD, _THIRD)):
    """Leave the files as `weave dns-default enable` does, and return the path of daemon.json."""
    config = host.root / "etc/docker/daemon.json"
    config.parent.mkdir(exist_ok=True)
    config.write_text(json.dumps({"dns": [_WEAVE, _OLD]}))
    record = {"file": file, "servers": [_WEAVE, _OLD], "upstream": upstream}
    config.with_name("weave-dns-default.json").write_text(json.dumps(record))
    return config


def read_upstream(host, after_s=3):
    host.wait(after_s)
    return list(read_published_servers(host.root / "state/host"))


def test_replaced_servers_follow_daemon_json(host):
    config = enable(host)
    host.launch()
    assert read_upstream(host) == [_OLD, _THIRD]

    text = json.dumps({"proxies": {"http-proxy": "secret"}, "dns": [_WEAVE, _NEW]}, indent=2)
    config.with_name("new").write_text(text, "utf-8-sig", newline="\r\n")
    config.with_name("new").rename(config)
    assert read_upstream(host) == [_NEW]
    assert not any("secret" in file.read_text() for file in (host.root / "state/host").iterdir())

    for unfinished, duration_s in (("", 5), (text[:-9], 30), ('{"dns": "x"}', 3), ("", 5)):
        config.write_text(unfinished)
        assert read_upstream(host, duration_s) == [_NEW]
    for settings, servers in (({"dns": [_THIRD]}, [_THIRD]), ({}, [])):
        config.write_text(json.dumps(settings))
        assert read_upstream(host) == servers

    host.plugin.stop()
    config.write_text(text)
    host.start_plugin()
    assert read_upstream(host) == [_NEW]
    config.unlink()
    assert read_upstream(host) == [_NEW]
    assert read_upstream(host, 15) == []


def test_replaced_servers_stay_unless_an_edit_swaps_one(host):
    config = enable(host)
    host.launch()
    for fallbacks in ([], [_OLD, _NEW], [_NEW, _OLD], ["192.0.2.x"]):
        config.write_text(json.dumps({"dns": [_WEAVE, *fallbacks]}))
        assert read_upstream(host) == [_OLD, _THIRD]


def test_replaced_servers_come_only_from_a_record_that_has_some(host):
    config = enable(host, upstream=())
    config.write_text(json.dumps({"dns": [_WEAVE, _NEW]}))
    host.launch()
    assert read_upstream(host) == []
    enable(host, file="/srv/not-mounted/daemon.json")
    assert read_upstream(host, 15) == [_OLD, _THIRD]
    host.plugin.stop()
    config.with_name("weave-dns-default.json").unlink()
    host.start_plugin()
    assert read_upstream(host) == []


@pytest.mark.parametrize(
    ("aliases", "changes", "is_hook"),
    [
        pytest.param(["shop-api-0", "api"], {}, True, id="hook"),
        pytest.param(["named", "api"], {}, True, id="hook with container_name"),
        pytest.param(["api", "api"], {}, True, id="hook whose container_name is the service"),
        pytest.param(["api", "0123456789ab"], {}, True, id="the same in API 1.44"),
        pytest.param(["api"], {"Devices": []}, False, id="docker run"),
        pytest.param(["shop-api-0", "api"], {"Devices": []}, False, id="docker run with a hook's aliases"),
        pytest.param(["api"], {}, False, id="SDK"),
        pytest.param(["named", "api"], {"AutoRemove": False}, False, id="SDK without removal"),
        pytest.param(["named", "api"], {"VolumesFrom": 2 * ["ab" * 32]}, False, id="SDK with two sources"),
    ],
)
def test_only_what_compose_sends_is_taken_for_an_unlabelled_hook(host, aliases, changes, is_hook):
    host.launch()
    host.docker.run(
        "job",
        host_config={"AutoRemove": True, "VolumesFrom": ["ab" * 32], "Devices": None, **changes},
        Labels={PROJECT_LABEL: "shop", SERVICE_LABEL: "api"},
        NetworkingConfig={"EndpointsConfig": {"weave": {"Aliases": aliases}}},
    )
    host.wait(3)
    (record,) = map(parse_record, host.report()["DNS"]["Containers"])
    assert record.project == ("shop" if is_hook else "")
    assert ("api" in record.endpoints[0].names) != is_hook
    assert host.resolve("job")


@pytest.mark.parametrize("absent", ["", "plugin", "router"])
def test_compose_service_ends_with_its_last_container(host, absent):
    def list_services():
        host.wait(3)
        return [service["Service"] for service in host.report()["DNS"]["Services"]]

    host.launch()
    host.docker.run("db", Labels={PROJECT_LABEL: "shop", SERVICE_LABEL: "db", ONEOFF_LABEL: "False"})
    host.docker.stop("db")
    assert list_services() == ["db"]
    stop, start = {
        "": (list, list),
        "plugin": (host.plugin.stop, host.start_plugin),
        "router": (host.stop_router, host.start_router),
    }[absent]
    stop()
    host.docker.remove("db")
    host.wait(3)
    start()
    assert list_services() == []


def test_a_service_ends_before_a_successor_can_start(host):
    host.launch()
    host.docker.run("db", Labels={PROJECT_LABEL: "shop", SERVICE_LABEL: "db", ONEOFF_LABEL: "False"})
    host.wait(3)
    host.docker.remove("db")
    host.wait(0.1)
    assert host.report()["DNS"]["Services"] == []


@pytest.mark.parametrize("end", ["remove", "remove unnoticed", "disconnect", "rename"])
def test_name_is_reserved_only_while_a_container_has_it(host, end):
    def is_reserved():
        host.wait(60)
        return bool(host.router_host.router._dns.records.table.stopped.find_networks("pihole"))

    host.launch()
    host.wait(15)  # for the comparisons that follow a launch
    for name in ("pihole", "other"):
        host.docker.run(name)
    host.wait(3)
    host.docker.stop("pihole")
    host.docker.remove("other")
    assert is_reserved()
    if end == "remove":
        host.docker.remove("pihole")
    elif end == "remove unnoticed":
        host.plugin.stop()
        host.docker.remove("pihole")
        host.start_plugin()
    else:
        host.docker.start("pihole")
        host.wait(3)
        if end == "disconnect":
            host.docker.disconnect("weave", "pihole")
        else:
            host.docker.call("POST", "/containers/pihole/rename?name=former")
    assert not is_reserved()


@pytest.mark.parametrize("is_new", [False, True])
def test_a_slow_list_of_services_delays_only_the_names_of_new_containers(host, monkeypatch, is_new):
    """Docker needs seconds for the list while many containers start, as after a boot."""
    labels = {PROJECT_LABEL: "shop", ONEOFF_LABEL: "False"}
    host.launch()
    for name in ("db", "api"):
        host.docker.run(name, Labels=labels | {SERVICE_LABEL: name})
        host.docker.stop(name)
    host.wait(15)  # for the comparisons that follow a launch
    read = host.server._read

    async def read_slowly(parts, target):
        if parts == ["containers", "json"] and PROJECT_LABEL in target:
            await asyncio.sleep(10)
        return await read(parts, target)

    monkeypatch.setattr(host.server, "_read", read_slowly)
    if is_new:
        host.docker.run("cache", Labels=labels | {SERVICE_LABEL: "cache"})
    else:
        host.docker.start("db")
    host.wait(2)
    host.docker.start("api")
    host.wait(2)
    assert bool(host.resolve("api")) != is_new
    host.wait(30)
    assert host.resolve("api")
    assert len(host.report()["DNS"]["Services"]) == 2 + is_new
