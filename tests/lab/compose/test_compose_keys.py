"""Compose's `dns`, `aliases`, `links` and `external_links` across hosts, without `weave dns-default`."""

from __future__ import annotations

from typing import Final

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import address

_FILE: Final = """
services:
  app:
    image: busybox
    init: true
    command: sleep 1d
    container_name: app
    dns: 172.17.0.1
    links: [db, "db:database"]
    external_links: ["db:sql"]
  db:
    image: busybox
    init: true
    command: sleep 1d
    networks:
      default:
        aliases: [store, store.example.com]
networks:
  default:
    external: true
    name: shop
"""


@pytest.mark.parametrize(
    ("engine", "compose"),
    [("28.5", "docker compose"), pytest.param("20.10", "docker-compose", marks=pytest.mark.night)],
    indirect=["engine"],
)
def test_names_from_a_compose_file(joined_pair: tuple[LabHost, LabHost], compose: str) -> None:
    near, far = joined_pair
    for host in joined_pair:
        compose_plugin.install(host)
        host.run("mkdir -p /tmp/keys && cat >/tmp/keys/docker-compose.yml", stdin=_FILE)
    project = f"cd /tmp/keys && {compose}"
    far.run(f"{project} up -d --no-deps db")
    near.run(f"{project} up -d --no-deps app")
    db = address(far, far.run(f"{project} ps -q db"))
    for name in ("db", "store", "store.example.com", "sql"):
        wait_for_answer(near, "app", f"{name}.", db)
    assert not look_up(near, "app", "database."), "Compose links only to containers on its own host"
    override = 'services: {db: {deploy: {replicas: 0}}, app: {external_links: ["db:database"]}}'
    near.run("cat >/tmp/keys/docker-compose.override.yml", stdin=override)
    near.run(f"{project} up -d")
    wait_for_answer(near, "app", "database.", db)
