"""A real Traefik gets the same routers and services from discovery's socket as from Docker's."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from tests.advice import decided
from tests.lab.compose import compose_plugin
from tests.lab.discovery import compared_services as services
from tests.lab.discovery.discovery_client import (
    directory,
    discovering,
    list_codes,
    list_command,
    list_containers,
)
from tests.lab.discovery.traefik import start_traefik
from tests.lab.doctor.diagnosis import diagnose, find_fix
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until

_EXCLUDED: Final = {
    "visibility": "lan",
    "auth": "none",
    "audience": services.LONG_VALUE,
    "com.docker.compose.oneoff": "True",
}
_STATUS: Final = "weave status -o json"
_ARGUMENTS: Final = (
    "--api.insecure",
    "--entrypoints.other.address=:81",
    "--entrypoints.game.address=:7000/udp",
    "--entrypoints.voice.address=:7001/udp",
    "--providers.docker.network=shop",
    '--providers.docker.defaultrule=Host(`{{or (index .Labels "subdomain") .ContainerName}}.test`)',
    "--providers.docker.constraints="
    + " && ".join(f"!Label(`{name}`,`{value}`)" for name, value in _EXCLUDED.items()),
)
_FILE: Final = f"""\
log: {{level: DEBUG}}
global: {{checkNewVersion: false}}
providers:
  docker:
    endpoint: unix:///discovery/docker.sock
    constraints: "!Label(`zone`,`{services.LONG_VALUE}`)"
"""


def test_traefik_gets_the_same_routes_from_both_sockets(joined_pair: tuple[LabHost, LabHost]) -> None:
    """The containers run at home, so what discovery shows of them has crossed the mesh."""
    server, home = joined_pair
    changes = "-c 'EXPOSE 7000' -c 'LABEL visibility=lan'"
    home.run(f"docker commit {changes} $(docker create busybox true) {services.IMAGE}")
    compose_plugin.install(home, compose_plugin.DEBIAN_13)
    deploy(home, "two", services.PORTS)
    compose_plugin.install(home)
    others = services.ROUTED | services.UNROUTED | {"protocols": services.PROTOCOLS}
    deploy(home, "five", services.PORTS | others)
    home.run("docker compose -p five -f /tmp/five.json run -d replicas")
    routers = {f"{name}-two" for name in services.PORTS}
    routers |= {f"{name}-five" for name in services.PORTS | services.ROUTED}

    with discovering(server, "shop", "--real-names"):
        start_traefik(home, "traefik", "/run", "-p 8001:8080", *_ARGUMENTS)
        start_traefik(server, "traefik", directory("shop"), "--net shop -p 8001:8080", *_ARGUMENTS)
        routes = wait_for_equal_routes(server, home, routers)
        assert routes["routers"]["named-five@docker"]["rule"] == "Host(`photos.test`)"
        assert routes["tcpRouters"].keys() == routes["udpRouters"].keys() == {"game@docker"}
        assert services.SECRET not in server.run(list_command("shop"))
        assert not list_codes(server)

        check_pause(server, home, routers)
        check_withheld_label(server, home, routers)
        check_doctor_agrees_with_traefik(server, home, routers)
        check_separate_sites(server, home)
        check_configuration_file(server, home)
    server.run("docker rm -f traefik && docker rmi busybox:1.37")
    home.run("docker rm -f traefik $(docker ps -aqf label=traefik.enable)", timeout=180)
    home.run(f"docker rmi busybox:1.37 {services.IMAGE}")


def deploy(host: LabHost, project: str, definitions: Mapping[str, services.Service]) -> None:
    file = {"services": definitions, "networks": {"shop": {"external": True}}}
    host.outside(f"/tmp/{project}.json").write_text(json.dumps(file))
    host.run(f"docker compose -p {project} -f /tmp/{project}.json up -d", timeout=300)


def read_routes(host: LabHost) -> dict[str, Any]:
    routes: dict[str, Any] = json.loads(host.run("curl -sSf 127.0.0.1:8001/api/rawdata"))
    for service in routes["services"].values():
        service.get("loadBalancer", {}).get("servers", []).sort(key=str)
        service.get("usedBy", []).sort()
    return routes


def list_routers(routes: Mapping[str, Any]) -> set[str]:
    return {name.removesuffix("@docker") for name in routes["routers"] if name.endswith("@docker")}


def wait_for_equal_routes(server: LabHost, home: LabHost, routers: set[str]) -> dict[str, Any]:
    def read_if_equal() -> dict[str, Any]:
        dockers, ours = read_routes(home), read_routes(server)
        differences = [
            (kind, name, dockers.get(kind, {}).get(name), ours.get(kind, {}).get(name))
            for kind in dockers | ours
            for name in dockers.get(kind, {}) | ours.get(kind, {})
            if dockers.get(kind, {}).get(name) != ours.get(kind, {}).get(name)
        ]
        assert not differences, "\n".join(map(str, differences))
        assert list_routers(ours) == routers, list_routers(ours) ^ routers
        return ours

    return until(read_if_equal, 60, "both Traefiks have the same routes")


def check_pause(server: LabHost, home: LabHost, routers: set[str]) -> None:
    """A site keeps its only container. Unlike Docker's socket, discovery also spares a paused replica."""
    paused = "five-starting-1 five-unchecked-1 five-replicas-1"
    before = read_routes(home)
    home.run(f"for name in {paused}; do docker pause $name; done")

    def read_without_replica() -> dict[str, Any]:
        routes = read_routes(server)
        assert len(routes["services"]["replicas-five@docker"]["loadBalancer"]["servers"]) == 1
        return routes

    during = until(read_without_replica, 60, "Traefik skips the paused replica")
    assert list_routers(during) == list_routers(before)
    assert during["services"]["unchecked-five@docker"] == before["services"]["unchecked-five@docker"]
    home.run(f"docker unpause {paused} && docker rm -f five-starting-1")
    wait_for_equal_routes(server, home, routers)


def check_withheld_label(server: LabHost, home: LabHost, routers: set[str]) -> None:
    deploy(home, "office", {"wiki": services.make_service(f"audience={services.LONG_VALUE}", expose=[80])})
    until(lambda: "office-wiki-1" in list_containers(server, "shop"), 60, "the container is listed")
    problem = "Traefik uses labels that discovery withholds: audience"
    assert problem in server.sh(_STATUS).stdout
    wait_for_equal_routes(server, home, routers)
    server.run(decided(find_fix(server, problem)))
    wait_for_equal_routes(server, home, routers)
    assert problem not in server.sh(_STATUS).stdout


def check_configuration_file(server: LabHost, home: LabHost) -> None:
    """Traefik logs each configuration that it gets, so this also sees a route that exists for a moment.

    This Traefik is on the host's network, so it has no interface by which the router could notice it.
    """

    def wait_for_log(text: str) -> str:
        def read() -> str:
            lines = server.run("docker logs traefik 2>&1").splitlines()
            log = "\n".join(line for line in lines if "Configuration received" in line)
            return log if text in log else ""

        return until(read, 60, f"Traefik has {text}")

    lan = services.make_service(f"zone={services.LONG_VALUE}", expose=[80])
    dashboard = services.make_service(f"description={services.LONG_VALUE}", expose=[80])
    udp = services.make_service("udp.routers.unnamed.service=unnamed-file", expose=[80])
    deploy(home, "file", {"private": lan, "public": dashboard, "unnamed": udp})
    expected = {f"file-{name}-1" for name in ("private", "public", "unnamed")}
    until(lambda: expected <= set(list_containers(server, "shop")), 60, "the containers are listed")
    server.run("docker rm -f traefik && mkdir -p /tmp/traefik && ln -sf real.yml /tmp/traefik/traefik.yml")
    server.outside("/tmp/traefik/real.yml").write_text(_FILE)
    start_traefik(server, "traefik", directory("shop"), "--net host -v /tmp/traefik:/etc/traefik:ro")
    log = wait_for_log("public-file")
    assert "private-file" not in log
    assert "needs-entrypoints-label" in log
    assert "Traefik uses labels that discovery withholds: zone" in server.sh(_STATUS).stdout
    assert '"zone"' not in server.run(list_command("shop"))

    server.run("sed -i 's/constraints:/# &/' /tmp/traefik/real.yml && docker restart traefik")
    wait_for_log("private-file")
    server.run("rm -r /tmp/traefik")


def check_doctor_agrees_with_traefik(server: LabHost, home: LabHost, routers: set[str]) -> None:
    deploy(home, "rivals", services.make_rivals())
    routes = wait_for_equal_routes(server, home, routers | {"boolean", "list", "implied"})
    dropped = {(kind, name) for kind, name in services.DEFINITIONS if f"{name}@docker" not in routes[kind]}
    findings = [finding for finding in diagnose(server) if finding["code"] == "discovery.conflict"]
    messages = " ".join(finding["seen"] for finding in findings)
    named = {(f"{kind}s", name) for kind, name in re.findall(r"(router|middleware|service) (\w+)", messages)}
    assert named == dropped
    assert {name for _, name in dropped} == {"rule", "users", "header", "sticky"}
    assert list_codes(server) == {"discovery.conflict"}
    home.run("docker compose -p rivals -f /tmp/rivals.json down")


def check_separate_sites(server: LabHost, home: LabHost) -> None:
    """Both hosts have a project of one name. Only the route that they have in common is balanced."""
    compose_plugin.install(server)
    addresses = {}
    for host, entry_point in ((server, "public"), (home, "other")):
        site = services.make_service(
            f"http.routers.notes.rule=Host(`{host.name}`)",
            "http.routers.notes.middlewares=notes-login",
            f"http.middlewares.notes-login.basicauth.users={host.name}:secret",
            "http.routers.common.rule=Host(`common`)",
            "tcp.routers.notes.rule=HostSNI(`*`)",
            f"tcp.routers.notes.entrypoints={entry_point}",
            f"udp.routers.notes.entrypoints={'game' if host is home else 'voice'}",
            expose=[80],
        )
        deploy(host, "notes", {"web": site})
        template = "{{.NetworkSettings.Networks.shop.IPAddress}}"
        addresses[host.name] = host.run(f"docker inspect -f '{template}' notes-web-1")

    def read_backends() -> bool:
        routes = read_routes(server)

        def find(routers: str, kind: str, option: str, value: object) -> tuple[dict[str, Any], set[str]]:
            rows = (row for name, row in routes[routers].items() if name != "game@docker")
            router = next((row for row in rows if row.get(option) == value), None)
            assert router, f"no router has {value}"
            assert router["status"] == "enabled", router
            servers = routes[kind][f"{router['service']}@docker"]["loadBalancer"]["servers"]
            return router, set(re.findall(r"([\d.]+):80", str(servers)))

        for host, entry_point, udp in ((server, "public", "voice"), (home, "other", "game")):
            own = {addresses[host.name]}
            router, backends = find("routers", "services", "rule", f"Host(`{host.name}`)")
            assert backends == own
            (login,) = router["middlewares"]
            assert routes["middlewares"][login]["basicAuth"]["users"] == [f"{host.name}:secret"]
            assert find("tcpRouters", "tcpServices", "entryPoints", [entry_point])[1] == own
            assert find("udpRouters", "udpServices", "entryPoints", [udp])[1] == own
        return find("routers", "services", "rule", "Host(`common`)")[1] == set(addresses.values())

    until(read_backends, 60, "each site has its own containers and password")
    assert not list_codes(server)
    server.run("docker compose -p notes -f /tmp/notes.json down")
