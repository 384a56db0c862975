"""Two projects behind a real Traefik on two hosts, as in docs/guides/isolate-containers.md."""

from __future__ import annotations

import json
import re
import shutil
from functools import partial
from itertools import product

import pytest

from tests.lab.compose import compose_plugin, shop_images
from tests.lab.compose.shop import DOCS
from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import wait_for_answer
from tests.lab.helpers.operations import at_once, launch_joined, list_problems, networks
from tests.lab.helpers.queries import enter
from tests.lab.needs import CACHE
from tests.lab.networks.hubs import check_roles, find_member, list_delivered
from tests.lab.programs.recreate import RECREATE

Pair = tuple[LabHost, LabHost]


@pytest.mark.night
def test_projects_behind_one_traefik_cannot_reach_each_other(spare_pair: Pair) -> None:
    hosts = spare_pair
    one, two = hosts
    follow_guide(hosts)
    check_projects(hosts)
    assert list_problems(two, "containers") == []

    one.run(f"{RECREATE} proxy-traefik-1", timeout=120)
    two.run(f"{RECREATE} blog-blog-1", timeout=120)
    check_projects(hosts)

    relaunch = "weave relaunch --recreate router --recreate plugin"
    at_once(*(partial(host.run, relaunch, timeout=180) for host in hosts))
    check_projects(hosts)
    at_once(one.power_off, two.power_off)
    at_once(one.boot, two.boot)
    check_projects(hosts)


def follow_guide(hosts: Pair) -> None:
    """Run the guide's commands, with IPv6 on each network."""
    at_once(*(partial(prepare_host, host) for host in hosts))
    install_traefik(hosts[0])
    launch_joined(hosts)
    page = (DOCS / "guides/isolate-containers.md").read_text()
    for command in re.findall(r"^host1\$ (weave .*)$", page, re.MULTILINE):
        hosts[0].run(command.replace("create", "create --ipv6"))
    hosts[0].run("weave network create --ipv6 shop && weave network create --ipv6 blog")
    until(lambda: all(len(networks(host)) == 3 for host in hosts), 30, "all hosts have the networks")
    for prompt, command in re.findall(r"^(\S+)\$ (?!weave|curl)(.*)$", page, re.MULTILINE):
        for host in hosts:
            if prompt in (host.name, "every-host"):
                host.run(f"cd /tmp/edge && {command}", timeout=180)


def prepare_host(host: LabHost) -> None:
    shop_images.load(host, "busybox:1.37")
    compose_plugin.install(host)
    shutil.copytree(DOCS / "examples/edge", host.outside("/tmp/edge"))


def install_traefik(host: LabHost) -> None:
    """The program is mounted into a small image, because importing it takes long."""
    program = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
    service = {"image": "busybox:1.37", "entrypoint": ["/traefik"], "volumes": [f"{program}:/traefik:ro"]}
    override = host.outside("/tmp/edge/proxy/compose.override.yaml")
    override.write_text(json.dumps({"services": {"traefik": service}}))


def check_projects(hosts: Pair) -> None:
    one, two = hosts
    for site in ("shop", "cart", "blog"):
        request = f"curl -sS -m 5 -H 'Host: {site}.example.com' 127.0.0.1:8080"
        until(lambda site=site, request=request: one.run(request) == site, 180, f"Traefik serves {site}")
    check_short_name(two, "shop", "cart", two)
    check_short_name(one, "shop", "cart", two)
    check_short_name(two, "shop", "db", one)
    check_short_name(two, "blog", "db", two)
    check_isolation(hosts)


def check_short_name(host: LabHost, project: str, service: str, server_host: LabHost) -> None:
    """The project's main service reaches another one on the project's network, in both families."""
    client = f"{project}-{project}-1"
    until(partial(enter, host, client), 60, f"{client} runs")
    address, address6 = find_member(server_host, f"{project}-{service}-1", project).addresses
    wait_for_answer(host, client, service, address)
    wait_for_answer(host, client, service, address6, family=6)
    for target in (service, address, f"[{address6}]"):
        fetch = partial(host.run, f"timeout 5 {enter(host, client)} wget -qO- 'http://{target}/'")
        assert until(fetch, 30, f"{client} reaches {target}") in (service, f"{project}-{service}")


def check_isolation(hosts: Pair) -> None:
    one, two = hosts
    blog = find_member(two, "blog-blog-1")
    shops = [find_member(host, "shop-shop-1") for host in hosts]
    check_roles(find_member(one, "proxy-traefik-1"), [blog, *shops])
    in_shop = [find_member(two, "shop-shop-1", "shop"), find_member(one, "shop-db-1", "shop")]
    in_blog = [find_member(two, "blog-blog-1", "blog"), find_member(two, "blog-db-1", "blog")]
    assert list_delivered([*product(in_shop, in_blog), *product(in_blog, in_shop)]) == set()
