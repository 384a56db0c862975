"""Labels mean on discovery's socket what they mean on Docker's."""

from __future__ import annotations

import json
from typing import Any, Final

import pytest

from tests.lab.checks import until
from tests.lab.discovery.discovery_client import directory, list_codes, list_containers
from tests.lab.discovery.traefik import start_site, start_traefik
from tests.lab.hosts import LabHost

_ARGUMENTS: Final = (
    "--api.insecure",
    "--providers.docker.defaultrule=Host(`{{.ContainerName}}.test`)",
    "--providers.docker.constraints=Label(`com.docker.compose.oneoff`,`False`)",
)
_SERVICE: Final = "-l com.docker.compose.oneoff=False"
_WEB: Final = "--net=weave --expose 80"
_SHOP: Final = f"{_WEB} -l com.docker.compose.project=shop -l com.docker.compose.service=api"


def read_routes(host: LabHost, port: int) -> dict[str, Any]:
    routes: dict[str, Any] = json.loads(host.run(f"curl -sSf 127.0.0.1:{port}/api/rawdata"))
    for service in routes["services"].values():
        service.get("loadBalancer", {}).get("servers", []).sort(key=str)
    return routes


def wait_for_equal_routes(host: LabHost, *routers: str) -> None:
    def are_equal() -> bool:
        dockers, ours = read_routes(host, 8001), read_routes(host, 8002)
        assert ours == dockers
        assert {name for name in ours["routers"] if "@docker" in name} == {f"{r}@docker" for r in routers}
        return True

    until(are_equal, 60, "both Traefiks have the same routes")


@pytest.mark.night
def test_two_traefiks_get_the_same_routes(spare_host: LabHost) -> None:
    front = spare_host
    front.run(
        "weave launch && weave discovery enable --real-names weave && weave discovery enable weave",
        timeout=180,
    )
    start_traefik(front, "dockers", "/run", "-p 8001:8080", *_ARGUMENTS)
    start_traefik(front, "ours", directory("weave"), "-p 8002:8080", *_ARGUMENTS)
    start_site(front, "plain", f"{_WEB} {_SERVICE}")
    start_site(front, "named", f"{_WEB} {_SERVICE}", "http.routers.named.service=named")
    rule = "http.routers.shop.rule=Host(`shop`)"
    for number in (1, 2):
        start_site(front, f"shop-api-{number}", f"{_SHOP} {_SERVICE}", rule)
    start_site(front, "shop-api-run", f"{_SHOP} -l com.docker.compose.oneoff=True", rule)
    port = "http.services.sidecar.loadbalancer.server.port=81"
    start_site(front, "sidecar", f"--net=container:plain {_SERVICE}", port, port=81)
    wait_for_equal_routes(front, "plain", "named", "shop", "sidecar")
    assert not list_codes(front)

    front.run("weave relaunch --recreate router", timeout=180)
    assert "sidecar" in list_containers(front, "weave")
    front.run("docker rm -f sidecar")
    start_site(front, "changed", f"{_SHOP} {_SERVICE}", "http.routers.shop.rule=Host(`new`)")
    start_site(front, "staging", f"{_SHOP} {_SERVICE}", "http.routers.staging.rule=Host(`staging`)")
    wait_for_equal_routes(front, "plain", "named", "staging")
    assert list_codes(front) == {"discovery.conflict", "discovery.merged"}
