"""The shop behind one real Traefik on three hosts, with the commands of docs/guides/discovery.md.

`-s` shows the measurements.
"""

from __future__ import annotations

import json
import re
import time
from functools import partial
from typing import Final

import pytest

from tests.lab.compose import shop_images
from tests.lab.compose.shop import (
    DOCS,
    Hosts,
    find_container,
    prepare_host,
    show,
    start_services,
    wait_for_spread,
)
from tests.lab.discovery.discovery_client import directory, list_command, list_containers
from tests.lab.discovery.load import REQUEST, Sample, losing_no_request, repeating
from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, launch_joined
from tests.lab.needs import CACHE

_PAGE: Final = (DOCS / "guides/discovery.md").read_text()


@pytest.mark.night
def test_one_traefik_serves_the_replicas_of_three_hosts(lab: Lab, spare_trio: Hosts) -> None:
    hosts = spare_trio
    front = hosts[0]
    at_once(*(partial(prepare_host, host) for host in hosts))
    install_traefik(front)
    launch_joined(hosts)
    front.run("weave network create shop")
    front.run("weave discovery enable --real-names shop")
    start_services(hosts[1])
    start_services(front)
    for command in re.findall(r"^host3\$ (.*)$", _PAGE, re.MULTILINE):
        hosts[2].run(f"cd /tmp/shop && {command}", timeout=180)
    wait_for_spread(front, [find_container(host, "api") for host in hosts])
    check_prometheus(hosts)
    check_relaunch(hosts)
    check_redeploy(hosts)

    began = time.monotonic()
    lab.cut(hosts[2])
    with losing_no_request(front, "lost host"):
        until(lambda: "host3" not in front.run(list_command("shop")), 60, "host3 is not listed")
        show(f"lost host: out of the list after {time.monotonic() - began:.1f} s")


def install_traefik(host: LabHost) -> None:
    """The program is mounted into a small image, because importing its 270 MB takes long."""
    program = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
    archive = shop_images.prepare() / "busybox.tar"  # it has the dynamic loader
    host.run(f"docker import --change 'ENTRYPOINT [\"/traefik\"]' {archive} traefik:3.7")
    project = host.outside("/tmp/shop/compose.yaml")
    mount = '"/var/lib/weave-discovery/'
    project.write_text(project.read_text().replace(mount, f'"{program}:/traefik:ro", {mount}'))


def check_prometheus(hosts: Hosts) -> None:
    """Prometheus, which does not run as root, finds each replica with its port and its host."""
    front, program = hosts[0], conda_forge.prepare("prometheus", CACHE / "prometheus/prometheus")
    (config,) = re.findall(r"```yaml\n(scrape_configs:.*?)```", _PAGE, re.DOTALL)
    front.outside("/tmp/prometheus.yml").write_text(config)
    front.run(
        f"docker run -d --name prometheus --net=shop -u 65534 --tmpfs /data -v {program}:/prometheus:ro"
        f" -v /tmp/prometheus.yml:/prometheus.yml:ro -v {directory('shop')}:/discovery:ro"
        " busybox:1.37 /prometheus"
    )

    def list_targets() -> dict[str, str]:
        output = front.run("docker exec prometheus wget -qO- http://127.0.0.1:9090/api/v1/targets")
        return {
            row["labels"]["host"]: row["labels"]["instance"]
            for row in json.loads(output)["data"]["activeTargets"]
        }

    targets = until(list_targets, 90, "Prometheus has targets")
    assert targets == {host.name: f"{find_container(host, 'api').ip}:8000" for host in hosts}
    front.run("docker rm -f prometheus")
    until(lambda: "prometheus" not in list_containers(front, "shop"), 30, "Prometheus is gone")


def check_relaunch(hosts: Hosts) -> None:
    front, replicas = hosts[0], [find_container(host, "api") for host in hosts]
    count = len(json.loads(front.run(list_command("shop"))))
    with losing_no_request(front, "relaunch"), repeating(front, list_command("shop")) as lists:
        for host in hosts:
            host.run("weave relaunch --recreate router --recreate plugin --recreate proxy", timeout=180)
            wait_for_spread(front, replicas)
    assert [sample.output for sample in lists if not sample.is_ok] == []
    assert {len(json.loads(sample.output)) for sample in lists} == {count}


def check_redeploy(hosts: Hosts) -> None:
    """The static page /health has the replica's name, and is fast enough to time the first response."""
    probe = f"{REQUEST}health?[1-3]"
    with losing_no_request(hosts[0], "redeploy"), repeating(hosts[0], probe) as samples:
        for host in hosts:
            recreate_replica(host, samples)


def recreate_replica(host: LabHost, samples: list[Sample]) -> None:
    began = time.time()
    (command,) = re.findall(r"`(docker compose up .*?)`", _PAGE)
    host.run(f"cd /tmp/shop && {command}", timeout=180)
    name = find_container(host, "api").hostname
    served = until(lambda: [sample for sample in samples if name in sample.output], 90, "it gets a request")
    healthy_ns = host.run(
        f"docker events --since {began} --until {time.time()} --filter container={name}"
        " --filter event=health_status --format '{{.TimeNano}}'"
    ).split()[-1]
    delay_s = served[0].began + served[0].seconds - int(healthy_ns) / 1e9
    show(f"{host.name}: first response of the new replica {delay_s:.2f} s after it became healthy")
