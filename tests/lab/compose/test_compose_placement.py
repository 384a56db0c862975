"""`weave place` keeps `web` on its database, whatever a user types later. See docs/guides/compose.md."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final

import pytest

from tests.documents import read_document
from tests.lab.compose import compose_plugin
from tests.lab.compose.shop import DOCS
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until
from tests.lab.helpers.operations import report

Pair = tuple[LabHost, LabHost]

#: Lab hosts have no registry.
_PROJECT: Final = (
    (DOCS / "examples/placement/compose.yaml")
    .read_text()
    .replace("    init: true\n", "    init: true\n    pull_policy: never\n")
)
#: `db` is only on an internal network, and `web` also knows it by a link's alias.
_INTERNAL_PROJECT: Final = (
    _PROJECT.replace("    depends_on: [db]\n", '    links: ["db:database"]\n    networks: [default, back]\n')
    .replace('["data:/data"]\n', '["data:/data"]\n    networks: [back]\n')
    .replace("\nvolumes:", "\nnetworks:\n  back: {internal: true}\nvolumes:")
)
_BY_HAND: Final = (
    "services:\n  %s: {deploy: {replicas: 0}}\nnetworks:\n  default: {external: true, name: shop}\n"
)
_OWN_OVERRIDE: Final = "# mine\r\nservices:\r\n    worker:\r\n        deploy: {replicas: 3} # three\r\n"
_VARIED_FILES: Final = {
    "docker-compose.yml": """\
name: ${NAME}
include: [queue.yaml]
x-common: &common {image: busybox, init: true, command: sleep 1d}
services:
  web: {<<: *common, scale: 2}
  worker: {extends: {file: queue.yaml, service: queue}}
  tool: {<<: *common, profiles: [tools], dns: 192.0.2.53}
  side: {<<: *common, network_mode: "service:queue"}
""",
    "docker-compose.override.yml": _OWN_OVERRIDE,
    "queue.yaml": "services:\n  queue: {image: busybox, init: true, command: sleep 1d}\n",
}
_OVERRIDE: Final = "compose.override.yaml"
_UP: Final = "docker compose up -d"
_UPDATE: Final = f"docker compose pull && {_UP}"
_USUAL_COMMANDS: Final = (
    _UPDATE,
    f"{_UP} web",
    "docker compose run --rm -T web true",
    f"docker compose down; {_UP}",
    f"{_UP} --force-recreate",
    f"{_UP} db",
)
_COMMANDS_THAT_MUST_FAIL: Final = (
    "docker compose -f compose.yaml up -d",
    "COMPOSE_FILE=compose.yaml docker compose up -d db",
    "docker compose -p other up -d",
    f"cp -r . ../copy && cd ../copy && {_UP}",
    f'mv ../placement ../renamed && cd ../renamed && trap "mv ../renamed ../placement" EXIT && {_UP}',
)
_WITHOUT_OVERRIDE: Final = "mkdir -p ../copy/placement && cp compose.yaml $_ && cd $_"
_AS_USER: Final = "setpriv --reuid=1000 --regid=1000 --groups=$(stat -c %g /var/run/docker.sock)"


@pytest.fixture
def pair(joined_pair: Pair) -> Iterator[Pair]:
    for host, version in zip(joined_pair, ("5", compose_plugin.DEBIAN_13), strict=True):
        compose_plugin.install(host, version)
        write(host, "compose.yaml", _PROJECT)
    yield joined_pair
    for host in joined_pair:
        host.run("rm -rf /tmp/placement /tmp/copy")


def run(host: LabHost, command: str) -> str:
    return host.run(f"cd /tmp/placement && {command}", timeout=120)


def refuse(host: LabHost, command: str) -> str:
    """Run a command that must fail and change nothing, and return its error."""
    state = "cat /tmp/placement/*; docker ps -aq; docker network ls -q"
    before = host.run(state)
    result = host.sh(f"cd /tmp/placement && {command}", timeout=120)
    assert result.status != 0, command
    assert host.run(state) == before, command
    return " ".join(result.stderr.split())


def write(host: LabHost, name: str, text: str) -> None:
    host.run(f"mkdir -p /tmp/placement && cat >/tmp/placement/{name}", stdin=text)


def store(host: LabHost, value: str, container: str = "placement-db-1") -> None:
    host.run(f"docker exec {container} sh -c 'echo {value} >/data/value'")


def read(host: LabHost, name: str = "db") -> str:
    """Return what `web` finds in its database, as soon as one responds."""

    def fetch() -> str:
        result = host.sh(f"docker exec placement-web-1 timeout 5 wget -qO- http://{name}/value")
        return "empty" if "404 Not Found" in result.stderr else result.stdout.strip()

    return until(fetch, 30, "a database responds")


def wait_for_copies(host: LabHost, service: str, count: int) -> None:
    def is_known() -> bool:
        dns = report(host)["DNS"]
        return all(
            sum(row["Service"] == service for row in dns[key]) == count for key in ("Containers", "Services")
        )

    until(is_known, 30, f"this host knows {count} copies of {service}")


def diagnose(host: LabHost) -> dict[str, str]:
    """Return the verdicts of doctor's findings about Compose projects, by code."""
    findings = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return {
        finding["code"]: finding["verdict"]
        for finding in findings
        if "copy" in finding["code"] or "project" in finding["code"]
    }


def test_web_keeps_its_database(pair: Pair) -> None:
    near, far = pair
    run(far, f"{_UP} db")  # the project is older than its placement
    store(far, "original")
    run(far, "docker compose stop")
    assert "its container on this host has data" in refuse(far, "weave place web")
    run(far, f"weave place db && {_UP}")
    wait_for_copies(near, "db", 1)
    assert "has data and a container on host2" in refuse(near, "weave place web db")
    write(near, _OVERRIDE, run(far, f"cat {_OVERRIDE}"))  # as if the whole directory were copied now
    assert "has data and a container on host2" in refuse(near, "weave place web db")
    run(near, f"rm {_OVERRIDE}")
    assert "+      replicas: 0" in run(near, f"weave place --dry-run web && test ! -e {_OVERRIDE}")
    run(near, "weave place web")
    for command in (_UP, *_USUAL_COMMANDS):
        run(near, command)
        assert read(near) == "original", command
    for command in _COMMANDS_THAT_MUST_FAIL:
        assert "could not be found" in refuse(near, command)
    assert "COMPOSE_PROJECT_NAME=placement" in refuse(near, "cd ../copy && weave place web")
    run(near, "docker compose -f compose.yaml exec -T web true")  # as in a backup job
    assert read(near) == "original"
    assert diagnose(near) == {}

    check_update(near, far)
    check_move(near, far)


def check_update(near: LabHost, far: LabHost) -> None:
    """A new version replaces the project's file, and adds a service."""
    updated = _PROJECT.replace("init: true", "init: true\n    environment: {VERSION: '2'}")
    for host in (far, near):
        write(host, "compose.yaml", updated)
        run(host, _UPDATE)
    assert "VERSION=2" in near.run("docker inspect placement-web-1")
    assert read(near) == "original"
    assert "placement-web-1" not in far.run("docker ps -a")

    write(near, "compose.yaml", updated.replace("\nvolumes:", "\n  cache: {image: busybox}\nvolumes:"))
    document = read_document(run(near, "weave place -o json"))
    assert document["data"]["services"] == [
        {"name": "cache", "here": True, "otherHosts": [], "new": True},
        {"name": "db", "here": False, "otherHosts": ["host2"], "new": False},
        {"name": "web", "here": True, "otherHosts": [], "new": False},
    ]
    assert "lost its guard" in document["notices"][-1]
    run(near, "weave place web")
    assert "could not be found" in refuse(near, _COMMANDS_THAT_MUST_FAIL[0])
    write(near, "compose.yaml", updated)  # the next version drops that service again
    run(near, f"weave place web && {_UP}")
    assert "Wrote" not in run(near, "weave place web")
    assert read(near) == "original"


def check_move(near: LabHost, far: LabHost) -> None:
    """Follow the guide. The old host keeps its volume."""
    assert "its container on this host has data" in refuse(far, "weave place --none")
    run(far, "docker compose stop db")
    volume = "docker run --rm -i -v placement_data:/data busybox"
    archive = far.run(f"{volume} tar -cC /data . | base64")
    near.run(f"base64 -d | {volume} tar -xC /data", stdin=archive)
    run(far, f"weave place --force --none && {_UP}")
    run(near, f"weave place --force web db && {_UP}")
    assert read(near) == "original"
    assert "placement-db-1" not in far.run("docker ps -a")
    assert far.run(f"{volume} cat /data/value") == "original"


def test_overrides_that_were_written_by_hand(pair: Pair) -> None:
    """Doctor warns of their faults, which are also the control for the command. It then takes them over."""
    near, far = pair
    for host, other in ((far, "web"), (near, "db")):
        write(host, _OVERRIDE, _BY_HAND % other)
        run(host, _UP)
    store(far, "original")
    wait_for_copies(near, "db", 1)
    assert "db is on network shop" in refuse(near, f"{_WITHOUT_OVERRIDE} && weave place web")
    run(near, "docker compose -f compose.yaml up -d db")
    assert diagnose(near) == {"containers.stray-copy": "warning", "dns.project": "warning"}
    run(near, "docker compose -f compose.yaml up -d --force-recreate web")
    assert read(near) == "empty"

    run(near, f"weave place --force web && {_UP}")  # doctor's fix
    assert read(near) == "original"
    assert "name: shop" in run(near, f"cat {_OVERRIDE}")  # the other host is still on that network

    assert "placed-as-copy.yaml" in refuse(near, f"cp -r . ../copy && cd ../copy && {_UP}")
    assert "COMPOSE_PROJECT_NAME=placement" in refuse(near, "cd ../copy && weave place web db")
    separate = run(near, "cd ../copy && weave place --force --no-guard --dry-run web db")
    assert "Would create network copy." in separate

    assert "in use by project placement" in refuse(far, "cp -r . ../copy && cd ../copy && weave place db")
    run(far, f"cd ../copy && {_UP}")
    wait_for_copies(far, "db", 2)
    assert diagnose(far)["containers.copy-in-other-project"] == "warning"
    run(far, "cd ../copy && docker compose down")
    run(near, f"{_UP} --scale db=1")
    wait_for_copies(near, "db", 2)
    assert diagnose(near) == {"containers.second-copy": "note"}

    run(near, _UP)
    wait_for_copies(far, "db", 1)
    run(far, f"weave place db && {_UP}")
    assert "placed-as-other.yaml" in refuse(far, "docker compose -p other up -d")
    assert "Wrote" not in run(far, "weave place db")
    check_external_network(near, far)


def check_external_network(near: LabHost, far: LabHost) -> None:
    """The project has no network of its own. The second host gets its file with the guard in it."""
    for host in (near, far):
        run(host, "docker compose down -t0 && rm *.yaml && echo SHARED=shop >.env")
    write(far, "compose.yaml", _PROJECT + "networks:\n  default:\n    external: true\n    name: ${SHARED}\n")
    run(far, f"weave place db && {_UP}")
    write(near, "compose.yaml", run(far, "cat compose.yaml") + "\n")
    run(near, f"docker volume rm placement_data && weave place web && {_UP}")
    assert read(near) == "original"
    for host, service in ((near, "web"), (far, "db")):
        assert "shop.needs-override" in refuse(host, _COMMANDS_THAT_MUST_FAIL[0])
        assert "placed-as-other.yaml" in refuse(host, "docker compose -p other up -d")
        run(host, f"docker compose -f compose.yaml exec -T {service} true")
        assert "Wrote" not in run(host, f"weave place {service}")
    assert "${SHARED}" in run(near, f"cat {_OVERRIDE}")


def test_internal_network_on_a_host_with_only_networks(spare_pair: Pair) -> None:
    near, far = spare_pair
    near.run("python -m tests.lab.programs.dns_client serve $HOST1 >/run/upstream 2>&1 & echo $!")
    near.run("echo nameserver $HOST1 >/etc/resolv.conf")
    far.run("weave launch", timeout=180)
    near.run("weave launch --wait --only-networks edge $HOST2", timeout=180)
    for host in spare_pair:
        compose_plugin.install(host)
        write(host, "compose.yaml", _INTERNAL_PROJECT)
    run(
        far, f"chown -R 1000 . $DOCKER_CONFIG && chmod 640 compose.yaml && {_AS_USER} weave place db && {_UP}"
    )
    assert run(far, "stat -c %u:%g:%a compose.yaml") == "1000:0:640"  # the user is not in that group
    store(far, "original")
    assert far.sh("docker exec placement-db-1 ping -c1 -W1 $HOST2").status != 0

    relaunch = refuse(near, "weave place web").split("'")[-2]
    assert relaunch == "weave relaunch --only-networks edge,placement-back,placement"
    near.run(relaunch, timeout=180)
    until(lambda: "placement-back" in near.run("weave network ls"), 30, "this host knows the networks")
    run(near, f"weave place web && {_UP}")
    assert read(near) == "original"
    assert read(near, "database") == "original"
    until(lambda: far.run("docker exec placement-db-1 wget -qO- http://web/hostname"), 30, "db finds web")
    assert diagnose(near) == diagnose(far) == {}

    run(far, "docker compose down")
    assert "its data is in data on this host" in refuse(far, "weave place web")
    wait_for_copies(near, "db", 0)
    far.run("weave stop", timeout=120)
    until(lambda: len(report(near)["Router"]["Peers"]) == 1, 30, "the other host has left")
    assert "may be on an absent host: host2" in refuse(near, "weave place web db")
    near.run("docker stop weave")
    assert resolves(near, "placement-web-1", "www.example.com") == "192.0.2.9", "the fallback server responds"


def test_a_project_with_its_own_settings_keeps_them(pair: Pair) -> None:
    host, _ = pair
    run(host, "rm compose.yaml && echo NAME=store >.env")
    for name, text in _VARIED_FILES.items():
        write(host, name, text)
    assert "Place both on one host" in refuse(host, "weave place side")

    def place(arguments: str) -> list[str]:
        run(host, f"weave place {arguments} && docker compose --profile tools up -d -t0")
        return sorted(run(host, "docker compose ps --format '{{.Service}}@{{.Networks}}'").split())

    assert place("--no-guard web queue") == ["queue@store", "web@store", "web@store"]
    assert place("worker tool") == ["tool@store", *["worker@store"] * 3]
    project, override = (
        host.outside(f"/tmp/placement/{name}").read_bytes() for name in list(_VARIED_FILES)[:2]
    )
    assert project.decode() == _VARIED_FILES["docker-compose.yml"]
    assert override.startswith(_OWN_OVERRIDE.encode())

    write(host, "docker-compose.override.yml", "services:\n  web: &web {init: true}\n  tool: {<<: *web}\n")
    assert "YAML anchor" in refuse(host, "weave place tool")

    run(host, "docker compose --profile tools down -t0 && rm docker-compose.* .env && mkdir files")
    write(host, "files/value", "original")
    external = "networks:\n  default: {external: true, name: shop}\n"
    write(host, "compose.yaml", _PROJECT.replace("data:/data", "./files:/data") + external)
    assert "its data is in /tmp/placement/files" in host.sh("cd /tmp/placement && weave place web").stderr

    write(host, "compose.yaml", "services:\n  web: {image: busybox, network_mode: host}\n")
    assert "give --no-guard" in refuse(host, "weave place web").lower()
    run(host, "weave place --no-guard web")
