"""Containers that `docker cp` has locked stop no command and no other container, and lose nothing."""

import json
from concurrent.futures import ThreadPoolExecutor

from tests.lab.discovery.discovery_client import list_containers, wait_for_containers
from tests.lab.helpers.checks import resolves, until
from tests.lab.helpers.locks import is_locked, locked
from tests.lab.helpers.operations import list_problems, report, start
from tests.lab.helpers.queries import ask_router
from tests.lab.helpers.stored_config import LOSE_VOLUME

_DB = (
    "--net=weave --ip 10.32.0.9 --network-alias sql -h main.weave.local --expose 5432 -l traefik.enable=true"
)
_EXEC = (
    "curl -s --unix-socket /run/weave/weave.sock -H Content-Type:application/json"
    """ -d '{"Cmd": ["true"]}' localhost/containers/plain/exec"""
)


def list_names(host):
    """The registered names, without those that a restarted router serves only for a while."""
    entries = report(host)["DNS"]["Entries"] or ()
    return {entry["Hostname"].partition(".")[0] for entry in entries if not entry["Tombstone"]}


def read_records(host):
    return {record["Name"]: record for record in ask_router(host, "/container")}


def test_locked_containers_affect_no_others_and_lose_nothing(spare_host):
    host = spare_host
    host.run("weave launch && weave discovery enable --real-names weave")
    start(host, "db", _DB)
    start(host, "plain", "")
    start(host, "attached", "-h hand.weave.local")
    attached = host.run("weave attach attached").strip()
    container_id = host.run("docker inspect -f '{{.Id}}' attached").strip()
    host.run("! docker run --name stopped --net=weave busybox false")
    interfaces = sorted(host.run("weave ps").splitlines())
    problems = list_problems(host, "")

    with locked(host, "db", "plain", "attached", "stopped"):
        host.run(f"setsid -f {_EXEC} >/tmp/exec 2>&1 </dev/null")
        result = host.sh("weave ps")
        assert sorted(result.stdout.splitlines()) == interfaces
        assert "busy containers: attached, db, plain." in result.stderr
        assert list_problems(host, "") == problems
        for command in ("reset --force --dry-run", "dns-default enable --no-fallback"):
            assert "busy containers: attached, db, plain" in host.run(f"weave {command} 2>&1")
        host.run("weave dns-default disable")
        assert "until 'weave attach': attached." in host.run("weave reset --force --dry-run 2>&1")
        start(host, "client", "--net=weave $(weave dns-args)")
        check_restart(host, "weave relaunch --recreate router")
    until(lambda: host.run("cat /tmp/exec"), 30, "the proxy responds")
    assert "Id" in json.loads(host.run("cat /tmp/exec"))

    with locked(host, "db", "attached"):
        check_restart(host, "docker restart weaveplugin weaveproxy && weave relaunch --recreate router")
        notices = host.run(f"weave stop && {LOSE_VOLUME} && weave launch 2>&1")
        (advice,) = (line for line in notices.splitlines() if line.endswith("weave attach-router"))
        assert "container attached," in advice
        assert start(host, "new") != attached
        assert host.sh(f"docker run --rm --net=weave --ip {attached} busybox true").status != 0
        assert is_locked(host, "attached")
    until(lambda: {"hand", "main"} <= list_names(host), 30, "all names are back")
    assert container_id in json.dumps(ask_router(host, "/ip"))


def test_a_relaunch_reconnects_a_locked_container_to_the_recreated_network(spare_host):
    host = spare_host
    host.run("weave launch --proxy=false")
    for name in ("idle", "copied"):
        start(host, name, "--net=weave")
    host.run("docker stop idle copied")
    read_network = "docker inspect -f '{{.NetworkSettings.Networks.weave.NetworkID}}' idle"
    old_network = host.run(read_network)
    with ThreadPoolExecutor() as pool, locked(host, "copied"):
        relaunch = pool.submit(host.run, "weave relaunch --ipv6 && docker start idle copied", timeout=180)
        until(
            lambda: host.sh(read_network).stdout.strip() != old_network, 120, "the other one is reconnected"
        )
    assert relaunch.result().split()[-2:] == ["idle", "copied"]


def check_restart(host, command):
    wait_for_containers(host, "weave", "attached", "client", "db")
    records = read_records(host)
    listed = list_containers(host, "weave")["db"]
    host.run(command)
    until(lambda: list_names(host) == {"client", "db", "main", "hand"}, 30, "the names are registered")
    assert read_records(host) == records
    assert resolves(host, "client", "main") == "10.32.0.9"
    wait_for_containers(host, "weave", "attached", "client", "db")
    assert list_containers(host, "weave")["db"] == listed
