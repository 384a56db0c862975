"""After a restart of Docker, the plugin follows the `depends_on` that a real Compose has recorded."""

import time

from tests.lab.compose import compose_plugin
from tests.lab.helpers.checks import until

_PROJECT = """
x-idle: &idle {image: busybox, init: true, restart: always, command: sleep 1d}
services:
  db: *idle
  app: {<<: *idle, depends_on: [db]}
networks:
  default: {external: true, name: weave}
"""


def test_an_updated_database_starts_before_its_application(launched_host):
    host = launched_host
    compose_plugin.install(host)
    for options in ("", "--force-recreate db"):
        host.run(f"docker compose -p order -f - up -d {options}", stdin=_PROJECT, timeout=120)
    db, app = host.run("docker ps -q --no-trunc --filter name=order-").split()  # newest first
    assert host.run(f"docker inspect -f {{{{.Name}}}} {db}") == "/order-db-1"

    began = time.time()
    host.restart_engine()
    until(lambda: len(host.run("docker ps -q --filter name=order-").split()) == 2, 120, "both run again")
    connected = host.run(
        f"docker events --since {began} --until {time.time()} --filter network=weave --filter event=connect"
        " --format {{.Actor.Attributes.container}}"
    )
    assert connected.split() == [db, app]
