"""Isolation on docker_gwbridge: doctor's notes about it, and the remedies in the reference."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Final

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import ping, until
from tests.lab.helpers.operations import address, start

_RENAMING: Final = "    networks: {default: {driver_opts: {com.docker.network.endpoint.ifname: eth0}}}\n"
_PAGE: Final = Path(__file__).parents[3] / "docs/reference/compose.md"
_RUN_WEB: Final = (
    "docker run -d --init --name web --net=weave --network-alias shop.example.com -p 8080:80"
    " busybox httpd -f -h /etc"
)
#: Runs Debian's Alertmanager in place of the public image.
_OVERRIDE: Final = """
services:
  alertmanager:
    image: busybox
    container_name: alertmanager
    dns: 172.17.0.1
    volumes:
      - /lib:/lib:ro
      - /lib64:/lib64:ro
      - {root}/usr/bin/prometheus-alertmanager:/bin/alertmanager:ro
      - {root}/usr/share/prometheus:/usr/share/prometheus:ro
      - {root}/etc/prometheus:/etc/alertmanager:ro
networks:
  default: {{external: true, name: shop}}
"""


def read_notes(host: LabHost) -> list[str]:
    rows = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    rows = [row for row in rows if row["category"] == "gateway"]
    assert all(row["verdict"] == "note" for row in rows), rows
    return sorted(row["seen"] for row in rows)


def can_fetch(host: LabHost, container: str, server: str) -> bool:
    return host.sh(f"docker exec {container} timeout 3 wget -qO- http://{server}/hostname").status == 0


def read_eth0(host: LabHost, container: str) -> str:
    return host.run(f"docker exec {container} ip -o -4 address show eth0").split()[3].partition("/")[0]


def test_doctor_names_containers_that_use_gateway_addresses(launched_host: LabHost) -> None:
    host = launched_host
    host.run(_RUN_WEB)
    start(host, "client")
    until(lambda: can_fetch(host, "client", "$HOST1:8080"), 20, "the userland proxy relays the request")
    assert read_notes(host) == []

    advertised = read_eth0(host, "web")
    assert not ping(host, "client", advertised)
    assert can_fetch(host, "web", advertised)
    assert [note.partition(" on ")[0] for note in read_notes(host)] == [
        f"container {name} has tried to connect to {advertised}" for name in ("client", "web")
    ]


@pytest.mark.night
def test_published_ports_without_the_userland_proxy(spare_host: LabHost) -> None:
    host = spare_host
    host.stop_engine()
    host.start_engine("--userland-proxy=false")
    host.run("weave launch", timeout=200)
    host.run(_RUN_WEB)
    start(host, "client")
    until(lambda: can_fetch(host, "client", "shop.example.com"), 20, "the alias works")
    host.run("curl -fsS http://$HOST1:8080/hostname")
    assert not can_fetch(host, "client", "$HOST1:8080")
    (note,) = read_notes(host)
    assert note.endswith("cannot reach the published ports of web")

    host.run("docker network create local")
    host.run("docker network connect local web && docker network connect local client")
    until(lambda: can_fetch(host, "client", "$HOST1:8080"), 20, "a shared bridge carries the port")
    assert read_notes(host) == []

    host.run("docker rm -f web client")
    host.restart_engine()
    until(lambda: host.sh("docker run --rm --net=weave busybox true").status == 0, 90, "the plugin is back")
    host.run(_RUN_WEB)
    start(host, "client")
    until(lambda: can_fetch(host, "client", "$HOST1:8080"), 20, "the userland proxy relays the request")
    assert read_notes(host) == []


def list_members(host: LabHost) -> set[str]:
    status = json.loads(host.run("docker exec alertmanager wget -qO- http://127.0.0.1:9093/api/v2/status"))
    return {peer["address"].partition(":")[0] for peer in status["cluster"]["peers"]}


@pytest.mark.night
@on_engines("28.5")
def test_alertmanager_forms_a_cluster(
    launched_pair: tuple[LabHost, LabHost], image_cache: Path, tmp_path: Path
) -> None:
    one, two = launched_pair
    root = image_cache / "alertmanager"  # hosts can see that directory
    debian.unpack(["prometheus-alertmanager"], debian.find_release(), root, tmp_path / "apt")
    section = _PAGE.read_text().partition("\n## Programs that advertise")[2].partition("\n## ")[0]
    (service,) = re.findall(r"```yaml\n(.*?)```", section, re.DOTALL)
    one.run("weave network create shop")

    def deploy(text: str) -> set[str]:
        for host in launched_pair:
            host.run("docker rm -f alertmanager")
        for host in launched_pair:
            compose_plugin.install(host)
            host.run("cat >/tmp/override.yaml", stdin=_OVERRIDE.format(root=root))
            host.run("docker compose -p alerts -f - -f /tmp/override.yaml up -d", stdin=text)
        return {read_eth0(host, "alertmanager") for host in launched_pair}

    renamed = deploy(re.sub(r".*advertise-address.*\n", "", service) + _RENAMING)
    assert read_eth0(one, "alertmanager") in one.run("weave ps alertmanager")
    assert not until(lambda: list_members(one), 60, "Alertmanager responds") & renamed
    assert "alertmanager has tried" in until(lambda: read_notes(one), 90, "doctor names the cause")[0]

    deploy(service)
    members = {address(host, "alertmanager") for host in launched_pair}
    until(lambda: list_members(one) == list_members(two) == members, 90, "the members know each other")
    assert read_notes(one) == []
