"""The plugin keeps each container's record current."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.fakes.until import until
from tests.unit.plugin.registrar_host import running_registrar
from tests.unit.plugin.started_containers import start
from weave_cli.attach.records import NameScope
from weave_cli.base.constants import HOST_LINK_PREFIX, ISOLATED_OPTION, SHARED_KEY_OPTION, host_link
from weave_cli.engine.events import ContainerEvent, read_event
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.http import name_routes
from weave_cli.router_api.container_records import (
    ContainerRecord,
    DomainNames,
    EndpointRecord,
    Health,
    format_record,
    parse_record,
)

_SUBNET = [{"Subnet": "10.32.0.0/24"}]


@pytest.mark.parametrize(
    "fields",
    [
        {"aliases": ("api", "a.b", "0123456789ab", "box")},  # Docker 20.10
        {"aliases": ("api", "a.b"), "dns_names": ("web", "api", "a.b", "0123456789ab", "box")},
        {"aliases": ("api", "a.b", "api._placed.shop", "0123456789ab", "box")},
    ],
)
async def test_record_has_dockers_names_and_those_for_the_domain(fields: dict[str, Any]) -> None:
    async with running_registrar() as host:
        labels, links = {"com.docker.compose.service": "api"}, ("db:sql", "/cache:/web/redis", "x:x", "y")
        web, record = await start(host, labels=labels, health="starting", links=links, **fields)
        endpoint = EndpointRecord(
            network_id="name:net",
            network_name="name-of-net",
            addresses=(parse_address("10.32.0.1"),),
            names=("web", "api", "a.b", "0123456789ab", "box"),
            interface=host_link("net-web"),
            links=(("sql", "db"), ("redis", "cache")),
        )
        names = (DomainNames(endpoint.addresses[0], names=("web", "a.b.")),)
        assert record == ContainerRecord(
            web.id, "web", "api", Health.STARTING, (endpoint,), domain_names=names
        )
        host.end(web)
        await until(lambda: not host.router.records)
        changes = [line.split("/")[:2] for line in host.client.requests if web.id in line]
        assert changes == [
            ["PUT ", "container"],
            ["DELETE ", "name"],
            ["DELETE ", "container"],
        ]


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        ({"options": {SHARED_KEY_OPTION: "shop"}}, ("key:shop", True, False)),
        ({"options": {ISOLATED_OPTION: "false"}}, ("name:n", False, False)),
        ({}, ("key:n", True, True)),
        (
            {"options": {SHARED_KEY_OPTION: "shop"}, "address_driver": "default", "config": _SUBNET},
            ("key:shop", True, True),
        ),
    ],
)
async def test_scope_of_the_names(row: dict[str, Any], expected: tuple[str, bool, bool]) -> None:
    async with running_registrar() as host:
        host.engine.add_network_row("n", "weave", **row)
        host.engine.network_rows[-1]["Scope"] = "local"
        _, record = await start(host, addresses={"n": "10.32.0.1"})
        assert [(end.network_id, end.is_isolated, end.is_local) for end in record.endpoints] == [expected]


async def test_record_follows_health_rename_router_restart_and_disconnect() -> None:
    async with running_registrar() as host:
        web, _ = await start(host, health="starting")
        web.health = "healthy"
        event = read_event({"Type": "container", "Action": "health_status: healthy", "Actor": {"ID": web.id}})
        assert event is not None
        host.registrar.on_event(event)
        await until(lambda: host.router.records[web.id].health is Health.HEALTHY)
        web.health, web.is_paused = "unhealthy", True
        host.container_event("pause", web)
        await until(lambda: host.router.records[web.id].health is Health.PAUSED)
        web.is_paused = False
        host.container_event("unpause", web)
        await until(lambda: host.router.records[web.id].health is Health.UNHEALTHY)
        web.name = "shop"
        host.registrar.on_event(ContainerEvent("rename", web.id))
        await until(lambda: host.router.records[web.id].endpoints[0].names == ("shop",))
        await host.router.restart()
        await until(lambda: host.router.records)
        del web.addresses["net"]
        host.network_event("disconnect", web)
        await until(lambda: not host.router.records)


async def test_resync_repairs_records_of_other_processes() -> None:
    async with running_registrar() as host:
        await host.wait_for_first_sync()
        attached, stopped = (
            host.engine.add("attached", health="healthy"),
            host.engine.add("x", is_running=False),
        )
        for container in (attached, stopped):
            host.router.real.names.put_container(ContainerRecord(container.id, "", health=Health.STARTING))
        host.set_attached(attached, "10.32.0.9/12")
        host.registrar.resync()
        await until(lambda: [record.health for record in host.router.records.values()] == [Health.HEALTHY])
        (endpoint,) = host.router.records[attached.id].endpoints
        assert (endpoint.network_id, endpoint.interface) == ("name:weave", f"{HOST_LINK_PREFIX}7")


async def test_excess_names_are_dropped_so_that_the_router_accepts_the_record() -> None:
    async with running_registrar() as host:
        _, record = await start(host, aliases=("x" * 256, *(f"{number:0255}" for number in range(300))))
        assert record.endpoints[0].names[:2] == ("web", "0" * 255)
        assert len(json.dumps(format_record(record))) < 64 * 1024


@pytest.mark.parametrize("is_local", [False, True])
async def test_router_that_takes_no_names_from_a_record_gets_them_one_by_one(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, is_local: bool
) -> None:
    monkeypatch.setattr(
        name_routes, "parse_record", lambda row: parse_record(row)._replace(domain_names=None)
    )
    if is_local:
        monkeypatch.setattr(NameScope, "find_local_subnet", lambda *_, **__: parse_cidr("10.32.0.0/24"))
    async with running_registrar() as host:
        web, _ = await start(host, aliases=("in valid.weave.local",))
        if is_local:
            await until(lambda: "Run: weave relaunch" in caplog.text)
            assert host.router.fqdns(web.id) == []
            return
        await host.wait_for_names(web, "web.weave.local.=10.32.0.1")
        web.name = "www"
        host.container_event("rename", web)
        await host.wait_for_names(web, "www.weave.local.=10.32.0.1")
        host.absent_links.add(host.router.records[web.id].endpoints[0].interface)
        host.network_event("disconnect", web)
        await host.wait_for_names(web)
        assert "Run: weave relaunch" not in caplog.text
