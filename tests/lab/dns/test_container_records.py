"""Names on a network and health follow Docker's containers on other hosts."""

from __future__ import annotations

import json
from typing import Final

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import address, start

#: The container is starting until /tmp/ok exists, and unhealthy once that is removed.
_CHECKED: Final = (
    "--health-cmd 'until test -e /tmp/ok || test -e /tmp/seen; do sleep 0.2; done; touch /tmp/seen;"
    " test -e /tmp/ok' --health-interval 500ms --health-timeout 10m --health-retries 1"
)
_API: Final = "--label com.docker.compose.service=api"
_ALL: Final = "api.shop.weave.local"


def _on_terminal(host: LabHost, command: str) -> str:
    with host.terminal(f"NO_COLOR=1 {command}") as terminal:
        terminal.wait_for_end()
        return " ".join(terminal.seen.split())


def _wait_for_health(host: LabHost, **expected: str | None) -> None:
    """Wait until the host knows these containers with this health; "absent" for no record."""

    def is_known() -> bool:
        records = json.loads(host.run("weave status dns -o json"))["data"]["containers"]
        known = {record["name"]: record["health"] for record in records}
        assert {name: known.get(name, "absent") for name in expected} == expected
        return True

    until(is_known, 20, f"{host.name} knows {expected}")


def test_names_and_health_follow_containers(joined_pair: tuple[LabHost, LabHost]) -> None:
    near, far = joined_pair
    start(near, "client", "--net=shop --link plain:linked $(weave dns-args)")
    _check_connect(near, far)
    _check_health(near, far)


def _check_connect(near: LabHost, far: LabHost) -> None:
    start(far, "early", "-h box")
    far.run("docker network connect --alias api --alias api.example.org shop early")
    plain = address(far, "early")
    for name in ("api", "api.example.org", "early", "early.shop", "box", _ALL):
        wait_for_answer(near, "client", name, plain)
    far.run("docker rename early plain")
    wait_for_answer(near, "client", "plain.shop", plain)
    wait_for_answer(near, "client", "early.shop")
    wait_for_answer(near, "client", "linked", plain)
    far.run("docker network disconnect shop plain")
    wait_for_answer(near, "client", "api")
    far.run("docker network connect --alias api shop plain")


def _check_health(near: LabHost, far: LabHost) -> None:
    plain = address(far, "plain")
    checked = start(far, "checked", f"--net=shop --network-alias api --tmpfs /tmp {_API} {_CHECKED}")
    wait_for_answer(near, "client", "checked", checked)  # the only one with this name
    assert look_up(near, "client", _ALL) == {plain}
    far.run("docker exec checked touch /tmp/ok")
    wait_for_answer(near, "client", _ALL, plain, checked)
    far.run("docker pause plain")
    wait_for_answer(near, "client", _ALL, checked)

    table = _on_terminal(near, "weave status dns")
    assert f"host2 shop api healthy {checked} checked.weave.local, api" in table
    assert f"host2 shop - paused {plain} " in table
    assert "shop api healthy" in _on_terminal(far, "weave ps checked")
    assert "healthy" not in near.run("weave status dns") + far.run("weave ps")
    assert '"health": "paused"' in near.run("curl -sf 127.0.0.1:6784/overview | python -m json.tool")

    far.run("docker exec checked rm /tmp/ok")
    wait_for_answer(near, "client", _ALL, plain, checked)  # none is healthy
    far.run("docker unpause plain")
    wait_for_answer(near, "client", _ALL, plain)

    # What changes while router or plugin are down is caught up with.
    far.run("docker stop weave && docker exec checked touch /tmp/ok && docker start weave")
    wait_for_answer(near, "client", _ALL, plain, checked)
    far.run("docker stop weaveplugin && docker pause plain && docker start weaveplugin")
    wait_for_answer(near, "client", _ALL, checked)
    far.run("docker unpause plain && docker restart -t0 checked")
    _wait_for_health(near, checked="starting", plain=None)
    far.run("docker rm -f checked plain")
    wait_for_answer(near, "client", _ALL)


def test_health_follows_attached_containers(launched_pair: tuple[LabHost, LabHost]) -> None:
    """Containers of the proxy and of `weave attach` share a host name, and the plugin is not running."""
    near, far = launched_pair
    start(near, "viewer", "--net=weave $(weave dns-args)")
    far.run("weave stop-plugin")
    far.run("docker $(weave config) run -tdi --name proxied -h pool.weave.local busybox")
    start(far, "attached", f"-h pool.weave.local {_CHECKED}")
    attached, proxied = far.run("weave attach attached"), address(far, "proxied")
    _wait_for_health(near, proxied=None, attached="starting")
    wait_for_answer(near, "viewer", "pool.weave.local", proxied)
    far.run("docker exec attached touch /tmp/ok && docker pause proxied")
    wait_for_answer(near, "viewer", "pool.weave.local", attached)
    far.run("weave detach attached && docker rm -f proxied")
    _wait_for_health(near, proxied="absent", attached="absent")
    far.run("weave launch-plugin")
