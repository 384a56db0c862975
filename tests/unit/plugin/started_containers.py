"""Starts containers for the tests of the registrar."""

from __future__ import annotations

from typing import Any

from tests.fakes.docker_engine import FakeContainer
from tests.fakes.until import until
from tests.unit.plugin.registrar_host import Host
from weave_cli.base.constants import host_link
from weave_cli.router_api.container_records import ContainerRecord


async def start(host: Host, name: str = "web", **fields: Any) -> tuple[FakeContainer, ContainerRecord]:
    await host.wait_for_first_sync()
    host.absent_links.add(host_link(f"other-{name}"))
    container = host.engine.add(name, **{"addresses": {"net": "10.32.0.1", "other": "172.18.0.2"}, **fields})
    host.start(container)
    await until(lambda: container.id in host.router.records)
    return container, host.router.records[container.id]
