"""The README's examples come back completely when a boot finds docker_gwbridge missing or outdated.

At home, every container is also on a bridge, so a prune removes docker_gwbridge. The server uses its own.
"""

import json
from pathlib import Path

import pytest

from tests.lab.bridge.engine_config import MTU, bridge_defaults, configure, inspect_gateway
from tests.lab.compose import compose_plugin
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import at_once, launch_invited, list_problems
from tests.lab.launch.containers import DAEMONS, LIMIT_S, RUN, SLEEP, list_running, run
from weave_cli.base.settings import is_older

_EXAMPLE = Path(__file__).parents[3] / "docs/examples/https/home"
_PROJECT_SIZE = 3


def deploy(server, home, count):
    """The project is on the internal network of the guide. Further sites need docker_gwbridge."""
    run(server, "weave network create --internal edge && weave network create shop")
    always = f"{RUN} --restart=always $(weave dns-args)"
    server.run(f"{always} --name foo --net=weave -h foo.weave.local {SLEEP}")
    server.run(f"{always} --name traefik --net=shop {SLEEP} && docker network connect edge traefik")
    compose_plugin.install(home)
    run(home, "docker tag busybox busybox:1.37")
    run(home, f"EDGE_LOGIN=none docker compose --project-directory {_EXAMPLE} up -d")
    for number in range(count - _PROJECT_SIZE):
        home.run(f"{always} --name site{number} --net=photos_default {SLEEP}")
        home.run(f"docker network connect --alias=alias{number} shop site{number}")


def read_networks(host, *, with_addresses):
    """Return the settings of each network, by container."""
    keys = ("Aliases", "IPAMConfig", *(["IPAddress"] if with_addresses else ()))
    containers = json.loads(host.run("docker inspect $(docker ps -aq)"))
    return {
        container["Name"][1:]: {
            name: [entry[key] for key in keys] if name in ("weave", "edge", "shop") else entry["Aliases"]
            for name, entry in container["NetworkSettings"]["Networks"].items()
        }
        for container in containers
        if container["Name"][1:] not in DAEMONS
    }


def change_settings(host):
    """Containers use the old bridge until the next boot."""
    configure(host, bridge_defaults({MTU: "1400"}))


def prune(host):
    is_pruned = "docker_gwbridge" in host.run("docker system prune -f")
    assert is_pruned == (host.number == 2)


def prune_and_reboot(host):
    prune(host)
    host.stop_engine()
    host.power_off()
    host.boot()


def prune_and_cut_power(host):
    prune(host)
    host.power_off()
    host.boot()


@pytest.mark.plain_hosts
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(
    ("as_services", "count", "boots"),
    [
        (True, _PROJECT_SIZE + 1, [prune_and_reboot]),
        pytest.param(True, 40, [prune_and_reboot, prune_and_cut_power], marks=pytest.mark.night),
        pytest.param(False, 40, [prune_and_reboot, prune_and_cut_power], marks=pytest.mark.night),
    ],
)
def test_all_containers_return_with_their_networks(spare_pair, as_services, count, boots):
    server, home = spare_pair
    if as_services:
        at_once(*(lambda host=host: boot_with_systemd(host) for host in spare_pair))
    launch_invited(spare_pair, "--proxy=false")
    if as_services:
        at_once(*(lambda host=host: run(host, "weave install-service") for host in spare_pair))
    deploy(server, home, count)
    keeps_addresses = not as_services or not is_older(home.engine.version, "29.0")
    before = {host: read_networks(host, with_addresses=keeps_addresses) for host in spare_pair}
    assert len(before[home]) == count

    def check(host, event):
        event(host)
        until(lambda: list_running(host) >= before[host].keys(), LIMIT_S, f"all run after {event.__name__}")
        assert read_networks(host, with_addresses=keeps_addresses) == before[host], event.__name__

    for event in (change_settings, *boots):
        at_once(*(lambda host=host, event=event: check(host, event) for host in spare_pair))
        for name in ("photos-app-1", "alias0"):
            wait_for_ping(server, "traefik", name, timeout=90)
        wait_for_ping(home, "photos-app-1", "db")
        ping = "docker run --rm --net=weave $(weave dns-args) busybox ping -c1 -W2 -q foo"
        until(lambda ping=ping: home.run(ping), 60, "the README's example works")
    for host in spare_pair:
        assert inspect_gateway(host)["Options"][MTU] == "1400"
        assert list_problems(host, "plugin", "gateway") == []
