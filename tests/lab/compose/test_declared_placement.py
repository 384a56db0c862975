"""One Git repository is deployed to two hosts with the same line. No usual step leads `web` to other data."""

from __future__ import annotations

import re
from functools import partial
from typing import Final

import pytest

from tests.documents import read_document
from tests.lab.compose.placed_project import (
    DECLARED,
    DIRECTORY,
    GIT,
    OVERRIDE,
    TOP,
    UP,
    Pair,
    copy,
    diagnose,
    fail,
    install_compose,
    list_running,
    pair,
    read,
    refuse,
    run,
    store,
    wait_for_copies,
    write,
)
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, report

__all__ = ["pair"]

_APPLY: Final = f"weave place --apply && {UP} --remove-orphans"
_DEPLOY: Final = f"git pull -q && {_APPLY}"
_PLACED: Final = f"{OVERRIDE} .weave-before.yaml .weave-after.yaml"
_SERVICE: Final = "{image: busybox, init: true, pull_policy: never, command: httpd -f -h /etc"


def publish(hosts: Pair, text: str) -> None:
    """Commit a release. Lab hosts share no disk, so each gets a copy of the repository."""
    first, second = hosts
    first.run(
        f"mkdir -p {TOP}/origin && cd {TOP}/origin && git init -qb main && cat >compose.yaml", stdin=text
    )
    first.run(f"cd {TOP}/origin && git add . && {GIT} commit -qm Release")
    if second.is_on:
        copy(first, second, "-C .. origin", TOP)


def deploy(hosts: Pair, text: str) -> None:
    publish(hosts, text)
    at_once(*(partial(run, host, _DEPLOY) for host in hosts))


def add(text: str, services: str) -> str:
    return text.replace("\nvolumes:", f"\n{services}\nvolumes:")


def list_states(host: LabHost) -> set[str]:
    rows = (line.split("\t") for line in host.run("weave status services").splitlines())
    return {" ".join(row[1:4]) for row in rows if row[0] == "placement"}


def list_problems(host: LabHost) -> str:
    return str(read_document(host.sh("weave status -o json").stdout)["data"]["verdict"]["problems"])


def start(hosts: Pair) -> None:
    publish(hosts, DECLARED)
    for host in hosts:
        run(host, "git clone -q ../origin .")
    at_once(*(partial(run, host, _DEPLOY) for host in hosts))  # both create the network
    store(hosts[1], "original")
    assert read(hosts[0]) == "original"


@pytest.mark.timeout(600)
def test_no_usual_step_leads_to_other_data(pair: Pair) -> None:
    near, far = pair
    start(pair)
    assert [list_running(host) for host in pair] == [["placement-web-1"], ["placement-db-1"]]
    for host in pair:
        assert run(host, "git status --short") == ""
        written = run(host, f"stat -c %y {_PLACED}")
        assert "Wrote" not in run(host, "weave place --apply")
        assert run(host, f"stat -c %y {_PLACED}") == written
        assert f"on host {host.name}" in run(host, f"cat {OVERRIDE}")
    assert "declares other services for this host: web" in refuse(near, "weave place --force web db")
    for check in (check_skipped_override, check_copies, check_updates, check_foreign_database):
        check(near, far)
        assert read(near) == "original", check
    assert diagnose(near) == {}
    check_undo(near, far)


def check_skipped_override(near: LabHost, far: LabHost) -> None:
    """As Komodo deploys. With Compose 5, `web` is down until the next plain `up`."""
    for host in (near, far):
        host.run("docker network prune -f --filter label=works.weave.guard")
        fail(host, "git checkout -qf main && docker compose -p placement -f compose.yaml up -d -t0")
        assert "placement-db-1" not in list_running(near)
        run(host, f"docker compose -f compose.yaml ps && {UP}")
    fail(near, "docker compose run --rm -T db true")
    run(near, "docker compose -p placement stop -t0 && docker compose -p placement start")
    assert list_running(near) == ["placement-web-1"]


def check_copies(near: LabHost, far: LabHost) -> None:
    for source, target in ((near, far), (far, near)):
        run(target, f"cp {OVERRIDE} ../saved")
        copy(source, target, OVERRIDE)
        assert f"placement-placed-on-{source.name}" in refuse(target, UP)
        if target is near:  # Compose 5 checks only the networks of a service that is named
            fail(near, f"{UP} db")
            assert list_running(near) == ["placement-web-1"]
            assert diagnose(near)["containers.placement-not-applied"] == "warning"
        run(target, f"{_APPLY} && cmp {OVERRIDE} ../saved")
    copy(far, near, ".", f"{TOP}/staging")
    assert "could not be found" in refuse(near, f"cd ../staging && {UP}")
    assert "could not be found" in refuse(near, "cd ../staging && docker compose -p placement up -d")
    assert "may be a copy" in refuse(near, "cd ../staging && weave place -p placement --apply")
    assert "Would create network staging." in run(near, "cd ../staging && weave place --apply --dry-run")

    run(far, "docker compose down -t0")
    wait_for_copies(near, "db", 0)
    assert list_states(near) == {"db host2 not-created", "web host1 running"}
    write(near, "compose.yaml", DECLARED.replace("host2", "host1"))
    assert "it has data, and is on host2" in refuse(near, "weave place --apply")
    write(near, "compose.yaml", DECLARED.replace("host2", "hots2"))
    assert "no such host" in refuse(near, "weave place --apply")
    run(near, "git checkout -q compose.yaml")
    run(far, UP)


def check_updates(near: LabHost, far: LabHost) -> None:
    hosts = near, far
    with_cache = add(DECLARED, f"  cache: {_SERVICE}, x-weave-hosts: [host1, host2]}}")
    publish(hosts, with_cache)
    for host in hosts:
        run(host, "git pull -q")
        assert "run-weave-place-again" in refuse(host, UP)
    assert diagnose(far) == {"containers.placement-not-applied": "warning"}
    for host in hosts:
        run(host, _APPLY)
        assert "placement-cache-1" in list_running(host)

    # The next release drops that service, and changes an image, which the override must not hide.
    publish(hosts, DECLARED.replace("image: busybox", "image: busybox:latest", 1))
    for host, service in ((near, "web"), (far, "db")):
        run(host, f"git pull -q && docker compose exec -T {service} true")
        run(
            host,
            "docker compose ps && docker compose logs",
        )
        assert "busybox:latest" in run(host, "docker compose config --images")
    run(near, "docker compose down -t0")

    renamed = re.sub(r"\bdb\b", "postgres", DECLARED)
    publish(hosts, renamed.replace("host2", "host1"))
    for host in hosts:
        run(host, "git pull -q")
    assert "it has data, and is on host2" in refuse(near, "weave place --apply")
    assert "would be turned off" in refuse(far, "weave place --apply")
    deploy(hosts, renamed)
    assert read(near, "postgres") == "original"
    deploy(
        hosts,
        DECLARED.replace("    init: true\n", "    init: true\n    networks: [back]\n")
        + "networks: {back: {}}\n",
    )
    assert read(near) == "original"
    deploy(hosts, DECLARED)


def check_foreign_database(near: LabHost, far: LabHost) -> None:
    """`web` joins a bridge on which another project has a `db`. It still prefers its own host's replicas."""
    for host in (near, far):
        host.run("docker network create proxy")
    near.run("docker run -d --init --net proxy --network-alias db -h foreign busybox httpd -f -h /etc")
    text = DECLARED.replace("[db]\n", "[db]\n    networks: [default, proxy]\n")
    text = add(text, f"  api: {_SERVICE}, x-weave-hosts: [host1, host2]}}")
    text += "networks:\n  proxy: {external: true}\n"
    deploy((near, far), text)
    wait_for_copies(near, "api", 2)
    script = "for i in 1 2 3 4 5 6 7 8; do wget -qO- api/hostname; done | sort -u"
    local = near.run("docker exec placement-api-1 hostname")
    assert near.run(f"docker exec placement-web-1 sh -c '{script}'") == local
    # The final dot turns the search domains off, which nginx does not use either.
    found = near.run("docker exec placement-web-1 sh -c 'nslookup -type=a db. | grep ^Address | tail -n1'")
    assert found.split()[-1] == far.run("docker exec placement-db-1 hostname -i")

    write(near, "compose.yaml", text.replace("proxy]\n", "proxy]\n    pre_start: [{command: [ls]}]\n"))
    assert "hook of service web could reach another project's" in refuse(near, "weave place --apply")
    write(near, "compose.yaml", text)


def check_undo(near: LabHost, far: LabHost) -> None:
    assert "no longer reach those on host2" in refuse(near, "weave place --undo")
    assert "db has its data here" in refuse(far, "weave place --undo")
    run(near, "docker compose down -t0 && weave place --undo")
    wait_for_copies(far, "web", 0)
    hint = far.sh(f"cd {DIRECTORY} && weave place --undo", timeout=120).stderr
    run(far, " ".join(hint.partition("run: ")[2].split()))
    assert read(far) == "original"
    assert diagnose(far) == {"containers.placement-not-applied": "warning"}
    for host in (near, far):
        assert run(host, "git status --short --ignored") == ""
        assert "weave" not in run(host, "cat .git/info/exclude")
        assert host.run("docker network ls -qf label=works.weave.guard") == ""
    assert "placement " not in far.run("weave network ls")


@pytest.mark.timeout(600)
def test_a_service_with_data_runs_once(pair: Pair, lab: Lab) -> None:
    near, far = pair
    # `web` runs on both hosts, so that the old copy has a client on its own.
    at_home = DECLARED.replace("x-weave-hosts: host1", "x-weave-hosts: [host1, host2]")
    start(pair)
    deploy(pair, at_home)
    moved = at_home.replace("x-weave-hosts: host2", "x-weave-hosts: host1")

    far.power_off()
    until(lambda: "db host2 unreachable" in list_states(near), 60, "the other host is missed")
    publish(pair, moved)
    run(near, "git pull -q")
    assert "the copy on host2 gets cut off" in refuse(near, "weave place --apply")
    run(near, f"weave place --apply --force && {UP}")
    store(near, "new")

    far.boot()
    install_compose(far)
    assert read(far) == "new"  # the first response that it ever gets
    assert "placement-db-1" not in list_running(far)
    for host in pair:
        until(lambda host=host: "db host2 cut-off" in list_states(host), 30, "the old copy is cut off")
        assert "its old copy on host2 is cut off" in list_problems(host)
    assert diagnose(far) == {"containers.taken-over": "warning"}
    for command in ("docker start placement-db-1", f"{UP} --force-recreate db"):
        far.sh(f"cd {DIRECTORY} && {command}", timeout=120)
        assert read(far) == read(near) == "new", command
    assert far.run("docker run --rm -v placement_data:/data busybox cat /data/value") == "original"
    assert "is on host1" in refuse(far, "weave place --apply")

    # The advice for keeping the old copy.
    publish(pair, at_home)
    for host in pair:
        run(host, f"git pull -q && weave place --apply --force && {UP}")
    assert read(near) == read(far) == "original"
    until(lambda: list_problems(near) == list_problems(far) == "[]", 30, "the takeover has ended")

    # This time the old copy keeps running, and the other copy stays.
    lab.cut(far)
    until(lambda: "db host2 unreachable" in list_states(near), 60, "the other host is missed")
    publish(pair, moved)
    run(near, f"git pull -q && weave place --apply --force && {UP}")
    lab.heal(far)
    until(lambda: read(far) == "new", 60, "the old host has heard of it")
    assert far.run("docker exec placement-db-1 sh -c 'ls /sys/class/net; cat /data/value'").split() == [
        "lo",
        "original",
    ]
    run(far, f"git pull -q && weave place --apply --force && {UP}")
    until(lambda: list_problems(near) == list_problems(far) == "[]", 30, "the takeover has ended")
    assert not any(host["CutOffs"] for host in report(near)["Placements"].values())
    assert read(near) == read(far) == "new"
