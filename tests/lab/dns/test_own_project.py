"""Two Compose projects share `proxy`, and each has a redis."""

import pytest

from tests.advice import decided
from tests.lab.compose import compose_plugin
from tests.lab.dns.probes import list_findings
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import address, start

_APP = "shop-app-1"
_COMMON = """
x-base: &base {image: busybox, init: true, command: sleep 1d, dns: 172.17.0.1}
networks: {shop: {external: true}, proxy: {external: true}}
services:
"""
_SERVICES = {
    "shop": "  app: {<<: *base, networks: [shop, proxy]}\n  redis: {<<: *base, networks: [shop]}",
    "blog": "  redis: {<<: *base, networks: [proxy], container_name: redis}",
}


def compose(host, project, command):
    host.run(f"docker compose -p {project} -f - {command}", stdin=_COMMON + _SERVICES[project], timeout=120)


def deploy(one, two):
    """Start the app on the first host and both redis on the second. Returns their addresses."""
    one.run("weave network create shop && weave network create proxy")
    for host in (one, two):
        compose_plugin.install(host)
    compose(two, "shop", "up -d redis")
    compose(two, "blog", "up -d")
    compose(one, "shop", "up -d app")
    template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    own, foreign = two.run(f"docker inspect -f '{template}' shop-redis-1 redis").split()
    wait_for_answer(one, _APP, "redis.proxy", foreign)
    wait_for_answer(one, _APP, "redis", own)
    return own, foreign


def test_a_running_client_never_gets_a_project_that_had_the_name_beside_its_own(joined_pair):
    def run_redis(project, command):
        text = _COMMON.replace(", proxy: {external: true}", "") + "  redis: {<<: *base, networks: [shop]}"
        two.run(f"docker compose -p {project} -f - {command}", stdin=text, timeout=120)
        return command == "up -d" and address(two, f"{project}-redis-1")

    one, two = joined_pair
    compose_plugin.install(two)
    own, foreign = (run_redis(project, "up -d") for project in ("shop", "prod"))
    labels = " ".join(
        f"-l com.docker.compose.{label}" for label in ("project=shop", "service=app", "oneoff=False")
    )
    start(one, _APP, f"--net=shop --dns=172.17.0.1 {labels}")
    wait_for_answer(one, _APP, "prod-redis-1", foreign)
    wait_for_answer(one, _APP, "redis", own)

    # The client is not on `weave`, so this does not keep `store` from becoming the successor.
    store_labels = labels.replace("=shop", "=store").replace("=app", "=redis")
    start(two, "elsewhere", f"--net=weave --network-alias=redis {store_labels}")
    wait_for_answer(one, _APP, "elsewhere.weave.local", address(two, "elsewhere"))
    two.run("docker rm -f elsewhere")

    for project, command in (("shop", "down"), ("prod", "down"), ("prod", "up -d")):
        foreign = run_redis(project, command)
    wait_for_answer(one, _APP, "prod-redis-1", foreign)
    assert not look_up(one, _APP, "redis")
    (finding,) = list_findings(one, "containers.removed-service")
    assert f"{_APP} does not resolve redis to prod-redis-1 of project prod" in finding["seen"]

    wait_for_answer(one, _APP, "redis", run_redis("store", "up -d"))
    run_redis("store", "down")
    one.run(decided(finding["mend"]))
    wait_for_answer(one, _APP, "redis", foreign)
    two.run("rm $DOCKER_CONFIG/cli-plugins/docker-compose")


@pytest.mark.night
def test_client_gets_its_own_service_or_nothing(launched_pair):
    one, two = launched_pair
    own, foreign = deploy(one, two)

    compose(one, "blog", "up -d")
    (finding,) = list_findings(one, "containers.other-project")
    assert f"{_APP} resolves redis to redis, not to shop-redis-1" in finding["seen"]
    assert "redis.shop" in finding["mend"]
    assert look_up(one, _APP, "redis.shop") == {own}
    compose(one, "blog", "down")

    compose(two, "shop", "stop")
    wait_for_answer(one, _APP, "redis")
    one.run("docker restart weave", timeout=120)
    until(lambda: one.sh(f"docker restart {_APP}").status == 0, 90, "the router gives the app its address")
    until(lambda: look_up(one, _APP, "redis.proxy") == {foreign}, 90, "the other host's names are back")
    assert not look_up(one, _APP, "redis")

    def is_shared_after_restart():
        one.run(f"docker restart {_APP}")
        return look_up(one, _APP, "redis") == {foreign}

    compose(two, "shop", "down")
    until(is_shared_after_restart, 60, "a project without a redis gets the one on proxy")
