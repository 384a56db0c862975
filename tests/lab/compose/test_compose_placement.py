"""The overrides of docs/guides/compose.md keep `web` on its database, whatever a user types later."""

from __future__ import annotations

import json
import re
from typing import Final

from tests.lab.checks import until
from tests.lab.compose import compose_plugin
from tests.lab.compose.shop import DOCS
from tests.lab.hosts import LabHost
from tests.lab.operations import report

_GUIDE: Final = (DOCS / "guides/compose.md").read_text()
_OVERRIDES: Final = re.findall(r"```yaml\n(.*?)```", _GUIDE, re.DOTALL)
#: The hosts of a running mesh have neither `weave dns-default` nor a registry.
_PROJECT: Final = (
    (DOCS / "examples/placement/compose.yaml")
    .read_text()
    .replace("    init: true\n", "    init: true\n    dns: 172.17.0.1\n    pull_policy: never\n")
)
_OVERRIDE: Final = "compose.override.yaml"
_UPDATE: Final = "docker compose pull && docker compose up -d"
_USUAL_COMMANDS: Final = (
    _UPDATE,
    "docker compose up -d web",
    "docker compose run --rm -T web true",
    "docker compose down; docker compose up -d",
    "docker compose up -d --force-recreate",
    "docker compose up -d db",
)


def run(host: LabHost, command: str) -> str:
    return host.run(f"cd /tmp/placement && {command}", timeout=120)


def write(host: LabHost, name: str, text: str) -> None:
    host.run(f"mkdir -p /tmp/placement && cat >/tmp/placement/{name}", stdin=text)


def store(host: LabHost, value: str) -> None:
    host.run(f"docker exec placement-db-1 sh -c 'echo {value} >/data/value'")


def read(host: LabHost) -> str:
    """Return what `web` finds in its database, as soon as one responds."""

    def fetch() -> str:
        result = host.sh("docker exec placement-web-1 timeout 5 wget -qO- http://db/value")
        return "empty" if "404 Not Found" in result.stderr else result.stdout.strip()

    return until(fetch, 30, "a database responds")


def list_notes(host: LabHost) -> list[str]:
    findings = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return [
        f"{finding['verdict']}: {finding['seen']}"
        for finding in findings
        if finding["code"] == "containers.second-copy"
    ]


def test_web_keeps_its_database(joined_pair: tuple[LabHost, LabHost]) -> None:
    near, far = joined_pair
    for host in joined_pair:
        compose_plugin.install(host)
        write(host, "compose.yaml", _PROJECT)
    run(far, "docker compose up -d db")  # the project is older than its overrides
    store(far, "original")
    run(far, "docker compose stop")
    for host, override in zip(joined_pair, _OVERRIDES, strict=True):
        write(host, _OVERRIDE, override)
    first_options = "".join(re.findall(r"add `(\S+)` this once", _GUIDE))
    run(far, f"docker compose up -d {first_options}")
    for command in ("docker compose up -d", *_USUAL_COMMANDS):
        run(near, command)
        assert read(near) == "original", command

    updated = _PROJECT.replace("init: true", "init: true\n    environment: {VERSION: '2'}")
    for host in (far, near):
        write(host, "compose.yaml", updated)
        run(host, _UPDATE)
    assert "VERSION=2" in near.run("docker inspect placement-web-1")
    assert read(near) == "original"
    assert "placement-web-1" not in far.run("docker ps -a")

    check_the_old_recipe(near, updated)
    check_doctor(near, far)
    check_move(near)


def check_the_old_recipe(near: LabHost, project: str) -> None:
    """The control: with `--no-deps` in place of an override, the first update starts an empty database."""
    run(near, f"rm {_OVERRIDE}")
    write(near, "compose.yaml", f"{project}networks:\n  default: {{external: true, name: shop}}\n")
    run(near, "docker compose up -d --no-deps web")
    assert read(near) == "original"
    run(near, _UPDATE)
    assert read(near) == "empty"


def check_doctor(near: LabHost, far: LabHost) -> None:
    """Both hosts now run `db`, and also `web`, which has no data."""
    run(far, "docker compose up -d --scale web=1")

    def count_records() -> int:
        return sum(row.get("Project") == "placement" for row in report(near)["DNS"]["Containers"])

    until(lambda: count_records() == 4, 30, "this host knows the containers of both")
    note = "note: service db of project placement {} (placement-db-1), and also runs on host2"
    assert list_notes(near) == [note.format("runs here")]
    run(near, "docker compose stop db")
    assert list_notes(near) == [note.format("would start here at a boot")]


def check_move(near: LabHost) -> None:
    """The override moves `db` away from the host of `web`, which is also doctor's fix."""
    run(near, "docker compose start db")
    store(near, "outdated")
    assert read(near) == "outdated"
    write(near, _OVERRIDE, _OVERRIDES[0])
    run(near, "docker compose up -d")
    assert "placement-db-1" not in near.run("docker ps -a")
    assert read(near) == "original"
    assert (
        near.run("docker run --rm --net=none -v placement_data:/data busybox cat /data/value") == "outdated"
    )
