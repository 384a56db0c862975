"""`weave place` with lists of services, and with projects as users have them (docs/reference/compose.md)."""

from __future__ import annotations

from typing import Final

from tests.documents import read_document
from tests.lab.compose import compose_plugin
from tests.lab.compose.placed_project import (
    DIRECTORY,
    GIT,
    OVERRIDE,
    UNDECLARED,
    UP,
    Pair,
    copy,
    diagnose,
    fail,
    list_running,
    pair,
    read,
    refuse,
    run,
    store,
    wait_for_copies,
    write,
)
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until
from tests.lab.helpers.operations import report
from tests.lab.helpers.other_builds import OTHER, install_release

__all__ = ["pair"]

#: `db` is only on an internal network, and `web` also knows it by a link's alias.
_INTERNAL_PROJECT: Final = (
    UNDECLARED.replace(
        "    depends_on: [db]\n", '    links: ["db:database"]\n    networks: [default, back]\n'
    )
    .replace('["data:/data"]\n', '["data:/data"]\n    networks: [back]\n')
    .replace("\nvolumes:", "\nnetworks:\n  back: {internal: true}\nvolumes:")
)
_BY_HAND: Final = (
    "services:\n  %s: {deploy: {replicas: 0}}\nnetworks:\n  default: {external: true, name: shop}\n"
)
_OWN_OVERRIDE: Final = "# mine\r\nservices:\r\n    worker:\r\n        deploy: {replicas: 3}\t# three\r\n"
_VARIED_FILES: Final = {
    "docker-compose.yml": """\
name: ${NAME}
include: [queue.yaml]
x-common: &common {image: busybox, init: true, command: sleep 1d}
services:
  web: {<<: *common, scale: 2, networks: [front]}\t# a tab
  worker: {extends: {file: queue.yaml, service: queue}, volumes: ["./conf:/conf", "/proc:/host"]}
  tool: {<<: *common, profiles: [tools], dns: 192.0.2.53}
---
services:
  side: {image: busybox, command: sleep 1d, network_mode: "service:queue"}
networks:
  front: {name: front, ipam: {config: [{subnet: 172.29.7.0/24, gateway: 172.29.7.1}]}}
""",
    "queue.yaml": "services:\n  queue: {image: busybox, init: true, command: sleep 1d}\n",
    "conf/site.conf": "listen 80\n",
}
_USUAL_COMMANDS: Final = (
    f"docker compose pull && {UP}",
    f"{UP} web",
    "docker compose run --rm -T web true",
    f"docker compose down -t0; {UP}",
    f"{UP} db",
)
_COMMANDS_THAT_MUST_FAIL: Final = (
    "docker compose -p other up -d",
    f"cp -r . ../copy && cd ../copy && {UP} web",
    f'mv ../placement ../renamed && cd ../renamed && trap "mv ../renamed ../placement" EXIT && {UP}',
)
_AS_USER: Final = "setpriv --reuid=1000 --regid=1000 --groups=$(stat -c %g /var/run/docker.sock)"
_LAST_RELEASE: Final = "6cb0f3da"


def test_web_keeps_its_database(pair: Pair) -> None:
    near, far = pair
    for host in pair:
        write(host, "compose.yaml", UNDECLARED)
    run(far, f"{UP} db")  # the project is older than its placement
    store(far, "original")
    run(far, "docker compose stop -t0")
    assert "its container on this host has data" in refuse(far, "weave place web")
    assert "has not been placed" in refuse(far, "weave place --apply")
    run(far, f"weave place db && {UP}")
    until(
        lambda: (
            far.sh("docker network inspect -f {{.ConfigOnly}} placement_default").stdout.strip() == "true"
        ),
        30,
        "the guard has replaced the old bridge",
    )
    copy(far, near, ".")
    assert "With --force, db also stays on host2" in refuse(near, "weave place web db")
    assert "+    deploy:" in run(near, "weave place --dry-run web")
    run(near, "weave place --no-guard web")
    for command in (UP, *_USUAL_COMMANDS):
        run(near, command)
        assert read(near) == "original", command
    for command in _COMMANDS_THAT_MUST_FAIL:
        assert "could not be found" in refuse(near, command)
    assert "COMPOSE_PROJECT_NAME=placement" in refuse(near, "weave place -p other web")
    run(near, "docker compose -f compose.yaml exec -T web true")  # as in a backup job
    assert diagnose(near) == {}

    check_update(near)
    check_move(near, far)


def check_update(near: LabHost) -> None:
    """A new version adds a service, and the next one drops it again."""
    write(near, "compose.yaml", UNDECLARED.replace("\nvolumes:", "\n  cache: {image: busybox}\nvolumes:"))
    document = read_document(run(near, "weave place -o json"))
    assert document["data"]["services"] == [
        {"name": "cache", "here": False, "otherHosts": [], "new": True},
        {"name": "db", "here": False, "otherHosts": ["host2"], "new": False},
        {"name": "web", "here": True, "otherHosts": [], "new": False},
    ]
    assert "has changed" in document["notices"][-1]
    assert "service cache is new" in refuse(near, "weave place --apply")
    before = run(near, f"cat {OVERRIDE} .weave-*")
    run(near, "weave place web cache")
    write(near, "compose.yaml", UNDECLARED)
    run(near, f"weave place --apply && {UP}")
    assert run(near, f"cat {OVERRIDE} .weave-*") == before
    assert read(near) == "original"


def check_move(near: LabHost, far: LabHost) -> None:
    """Follow the guide. The old host keeps its volume."""
    assert "its container on this host has data" in refuse(far, "weave place --none")
    run(far, f"weave place --force --none && {UP}")
    run(near, "weave place --force web db && docker compose create db")
    volume = "docker run --rm -i -v placement_data:/data busybox"
    archive = far.run(f"{volume} tar -cC /data . | base64")
    near.run(f"base64 -d | {volume} tar -xC /data", stdin=archive)
    run(near, UP)
    assert read(near) == "original"
    assert "placement-db-1" not in far.run("docker ps -a")
    assert far.run(f"{volume} cat /data/value") == "original"


def test_earlier_placements_are_taken_over(pair: Pair) -> None:
    """Doctor warns of the faults of an override that was written by hand, which are also the control."""
    near, far = pair
    for host, other in ((far, "web"), (near, "db")):
        write(host, "compose.yaml", UNDECLARED)
        write(host, OVERRIDE, _BY_HAND % other)
        run(host, UP)
    store(far, "original")
    wait_for_copies(near, "db", 1)
    without_override = "mkdir -p ../copy/placement && cp compose.yaml $_ && cd $_"
    assert "db is on network shop" in refuse(near, f"{without_override} && weave place web")
    run(near, "docker compose -f compose.yaml up -d db")
    assert diagnose(near) == {"containers.stray-copy": "warning", "dns.project": "warning"}
    run(near, "docker compose -f compose.yaml up -d -t0 --force-recreate web")
    assert read(near) == "empty"
    run(near, f"weave place --force web && {UP}")  # doctor's fix
    assert read(near) == "original"

    run(far, f"cp -r . ../copy && cd ../copy && {UP}")
    wait_for_copies(far, "db", 2)
    assert diagnose(far)["containers.copy-in-other-project"] == "warning"
    run(far, "cd ../copy && docker compose down -t0")
    run(far, f"weave place --apply && {UP}")
    assert read(near) == "original"
    assert "other-placed-on-host2" in refuse(far, "docker compose -p other up -d")

    for host in pair:
        run(host, "docker compose down -t0 && weave place --undo --force && rm *.yaml")
    near.run("docker volume rm placement_data")
    wait_for_copies(near, "db", 0)
    check_last_release(near, far)
    check_external_network(near, far)


def check_last_release(near: LabHost, far: LabHost) -> None:
    """0.11.0 has written into the project's file, and between the user's own entries."""
    own = "services:\n  web:\n    environment: {MINE: '1'} # mine\n"
    for host, service in ((far, "db"), (near, "web")):
        install_release(host, _LAST_RELEASE)
        write(host, "compose.yaml", _INTERNAL_PROJECT)
        run(host, f"git init -q && git add . && {GIT} commit -qm Release")
        write(host, OVERRIDE, own)
        run(host, f"{OTHER} place {service} && {UP}")
        assert " M compose.yaml" in run(host, "git status --short --branch")
    for host in (near, far):
        run(host, f"weave place --apply && {UP}")
        assert read(near) == read(near, "database") == "original"
        assert run(host, "git status --short") == ""
    assert list_running(near) == ["placement-web-1"]
    for host in (near, far):
        run(host, "docker compose down -t0 && weave place --undo --force")
        assert run(host, f"cat {OVERRIDE}") == own.strip()
        run(host, "rm -r *.yaml .git")


def check_external_network(near: LabHost, far: LabHost) -> None:
    """No guard can have the name of the project's only network, so the plugin refuses the database."""
    for host, service in ((far, "db"), (near, "web")):
        write(host, "compose.yaml", UNDECLARED + "networks:\n  default: {external: true, name: $SHARED}\n")
        run(
            host,
            f"echo SHARED=shop >my.env && weave place --env-file my.env {service} && mv my.env .env && {UP}",
        )
    assert "has its data on another host" in fail(near, "docker compose -f compose.yaml up -d -t0")
    run(near, UP)
    assert read(near) == "original"


def test_internal_network_on_a_host_with_only_networks(spare_pair: Pair) -> None:
    near, far = spare_pair
    near.run("python -m tests.lab.programs.dns_client serve $HOST1 >/run/upstream 2>&1 & echo $!")
    near.run("echo nameserver $HOST1 >/etc/resolv.conf")
    far.run("weave launch", timeout=180)
    near.run("weave launch --wait --only-networks edge $HOST2", timeout=180)
    for host in spare_pair:
        compose_plugin.install(host)
        text = _INTERNAL_PROJECT.replace("[default, back]", "[default, back, proxy]")
        write(host, "compose.yaml", text + "---\nnetworks:\n  proxy: {external: true}\n")
        host.run("docker network create proxy")
    near.run("docker run -d --init --net proxy --network-alias db busybox sleep 1d")
    run(far, f"chown -R 1000 . $DOCKER_CONFIG && chmod 640 compose.yaml && {_AS_USER} weave place db && {UP}")
    assert run(far, f"stat -c %u:%a {OVERRIDE}") == "1000:640"
    assert "placement-not-applied" not in far.sh(f"{_AS_USER} weave doctor -o json", timeout=120).stdout
    store(far, "original")
    assert far.sh("docker exec placement-db-1 ping -c1 -W1 $HOST2").status != 0

    relaunch = refuse(near, "weave place web").split("'")[-2]
    assert relaunch == "weave relaunch --only-networks edge,placement-back,placement"
    near.run(relaunch, timeout=180)
    until(lambda: "placement-back" in near.run("weave network ls"), 30, "this host knows the networks")
    run(near, f"weave place web && {UP}")
    assert read(near) == "original"
    assert read(near, "database") == "original"
    until(lambda: far.run("docker exec placement-db-1 wget -qO- http://web/hostname"), 30, "db finds web")
    assert diagnose(near) == diagnose(far) == {}

    run(far, "docker compose down -t0")
    ping = "docker exec placement-web-1 ping -c1 -W1 db"
    until(lambda: "bad address" in near.sh(ping).stderr, 30, "web does not get the other project's db")
    assert "its data is in volume data on this host" in refuse(far, "weave place web")
    far.run("weave stop", timeout=120)
    until(lambda: len(report(near)["Router"]["Peers"]) == 1, 30, "the other host has left")
    assert "the copy on host2 gets cut off" in refuse(near, "weave place web db")
    near.run("docker stop weave")
    assert resolves(near, "placement-web-1", "www.example.com") == "192.0.2.9", "the fallback server responds"


def test_a_project_with_its_own_settings_keeps_them(pair: Pair) -> None:
    _, host = pair  # the oldest Compose is the strictest
    for name, text in _VARIED_FILES.items():
        write(host, name, text)
    run(
        host,
        f"echo .env >.gitignore && echo NAME=store >.env && git init -q && git add . && {GIT} commit -qm One",
    )
    assert "Place both on one host" in refuse(host, "weave place side")

    def place(arguments: str) -> list[str]:
        run(host, f"weave place {arguments} && docker compose --profile tools up -d -t0")
        assert run(host, "git status --short") == ""
        return sorted(run(host, "docker compose ps --format '{{.Service}}@{{.Networks}}'").split())

    assert place("web queue") == ["queue@store", "web@front", "web@front"]
    run(host, "test -e docker-compose.override.yml")
    run(host, "docker compose run --rm -T worker true")  # it is off, but has only settings
    write(host, "compose.override.yml", _OWN_OVERRIDE)  # it hides the placement
    assert place("worker tool") == ["tool@store", *["worker@store"] * 3]
    run(host, "test ! -e docker-compose.override.yml")
    assert _OWN_OVERRIDE.encode() in host.outside(f"{DIRECTORY}/compose.override.yml").read_bytes()
    run(host, "cp compose.override.yml ../saved && echo '  mine: {}' >>compose.override.yml")
    assert "has been edited" in refuse(host, "weave place --apply")
    run(host, "mv ../saved compose.override.yml")

    write(host, "compose.override.yml", _OWN_OVERRIDE)
    run(host, f"git add -f compose.override.yml && {GIT} commit -qm Two")
    assert place("worker") == ["worker@store"] * 3
    run(host, "docker compose --profile tools down -t0 && weave place --undo")
    assert run(host, "git status --short --ignored; cat .env").splitlines() == ["!! .env", "NAME=store"]
    check_file_list(host)


def check_file_list(host: LabHost) -> None:
    """The second file decides where the data is, and another service has a part of it."""
    run(host, "rm -r * .git && echo COMPOSE_FILE=compose.yaml:prod.yaml >.env")
    write(host, "compose.yaml", UNDECLARED)
    write(host, "files/value", "original")
    write(
        host,
        "prod.yaml",
        "services:\n  db: {volumes: [./files:/data]}\n  web: {volumes: [./files/web:/web]}\n",
    )
    assert f"db shares {DIRECTORY}/files/web with web" in refuse(host, "weave place db")
    assert f"its data is in {DIRECTORY}/files" in refuse(host, "weave place web")
    run(host, f"weave place db web && {UP}")
    assert read(host) == "original"
    assert host.run("docker ps --filter network=placement -q | wc -l") == "2"
