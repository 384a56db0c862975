"""What names and discovery show while Compose runs a hook, and after a container was paused."""

import json
import re

from tests.lab.compose import compose_plugin
from tests.lab.discovery.discovery_client import discovering, list_containers, wait_for_containers
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import address, start

_COMPOSE = "docker compose -p blog -f /tmp/blog.json"
_IDLE = {"image": "busybox", "init": True, "command": ["sleep", "1d"]}


def test_hook_resolves_as_its_project_and_is_not_a_replica(joined_pair):
    near, far = joined_pair
    near.run("weave network create proxy")
    # A hook of this Compose has Docker's default name servers, so it is told to ask weaveDNS.
    server = re.findall(r"--dns[ =](\S+)", near.run("weave dns-args"))[0]
    project = {
        "services": {
            "db": {**_IDLE, "networks": ["shop"]},
            "api": {
                **_IDLE,
                "networks": ["shop", "proxy"],
                "pre_start": [{"command": ["sh", "-c", "until test -e /done; do sleep 0.5; done"]}],
            },
        },
        "networks": {name: {"external": True} for name in ("shop", "proxy")},
    }
    for host in joined_pair:
        compose_plugin.install(host)
        host.outside("/tmp/blog.json").write_text(json.dumps(project))
    far.run(f"{_COMPOSE} up -d db", timeout=120)
    foreign = start(far, "foreign", "--net=proxy --network-alias db $(weave dns-args)")
    with discovering(far, "proxy", "--real-names"), near.terminal(f"{_COMPOSE} up -d api") as terminal:
        find_hook = "docker ps --format {{.Names}} --filter label=com.docker.compose.service=api"
        hook = until(lambda: near.run(find_hook), 90, "the hook runs")
        until(lambda: look_up(far, "foreign", hook), 30, "the hook's own name resolves")
        assert look_up(far, "foreign", "api") == set()
        wait_for_answer(near, hook, f"db.proxy {server}", foreign)
        wait_for_answer(near, hook, f"db {server}", address(far, "blog-db-1"))
        far.run("docker stop blog-db-1")
        wait_for_answer(near, hook, f"db {server}")
        wait_for_containers(far, "proxy", "foreign")
        near.sh(f"docker exec {hook} touch /done")  # the hook's exit may kill this command
        terminal.wait_for_end()
        until(lambda: look_up(far, "foreign", "api"), 30, "the replica resolves")

    # An image that Compose has built passes these labels on.
    labels = "-l com.docker.compose.project=blog -l com.docker.compose.service=api"
    volumes = "--volumes-from $(docker inspect -f {{.Id}} blog-api-1)"
    aliases = "--network-alias debug --network-alias api"
    manual = start(near, "manual", f"--rm --net=proxy {labels} {volumes} {aliases}")
    until(lambda: manual in look_up(far, "foreign", "api"), 30, "'docker run' is not taken for a hook")


def test_paused_container_returns_before_its_next_check(joined_pair):
    near, far = joined_pair
    compose_plugin.install(far)
    # Only the first check ends by itself. Each later one waits until it is told to fail.
    check = "mkdir /checked && exit; until test -e /sick; do sleep 0.5; done; false"
    site = {**_IDLE, "healthcheck": {"test": check, "interval": "1s", "timeout": "1h", "retries": 1}}
    project = {"services": {"site": site}, "networks": {"default": {"external": True, "name": "shop"}}}
    far.outside("/tmp/blog.json").write_text(json.dumps(project))

    def wait_for_status(status):
        until(lambda: list_containers(near, "shop")["blog-site-1"]["Status"] == status, 30, status)

    with discovering(near, "shop", "--real-names"):
        far.run(f"{_COMPOSE} up -d --wait", timeout=120)
        far.run(f"{_COMPOSE} pause")
        wait_for_status("Up")  # the only container of a service keeps its routes
        far.run(f"{_COMPOSE} unpause")
        wait_for_status("Up (healthy)")
        far.run("docker rmi $(docker commit blog-site-1) && docker cp blog-site-1:/checked - >/dev/null")
        wait_for_status("Up (healthy)")
        assert far.run("docker inspect -f {{.State.Health.Status}} blog-site-1") == "unhealthy"
        far.run("docker exec blog-site-1 touch /sick")
        wait_for_status("Up (unhealthy)")
