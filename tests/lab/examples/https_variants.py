"""Runs snippets of docs/guides/https-variants.md on hosts that have followed docs/guides/https.md."""

from __future__ import annotations

import json
import re
import socket
from typing import Final

from tests.lab.compose import shop_images
from tests.lab.compose.shop import DOCS
from tests.lab.discovery.discovery_client import list_containers
from tests.lab.discovery.traefik import start_site
from tests.lab.examples.https_project import PROJECT, in_project, replace_in_file
from tests.lab.examples.internet import Internet
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import address

_PAGE: Final = (DOCS / "guides/https-variants.md").read_text()
_GAME_PORT: Final = 7000
_WEAVE_DNS: Final = "--dns 172.17.0.1"
_AS_HUB: Final = "name=edge,driver-opt=works.weave.hub=true"
_SERVER6: Final = "2001:db8:5::1"
_VISITOR6: Final = "2001:db8:5::2"


def _find_block(text: str) -> str:
    blocks: list[str] = re.findall(r"^```\w*\n(.*?)^```", _PAGE, re.DOTALL | re.MULTILINE)
    (block,) = (block for block in blocks if text in block)
    return block


def add_game_ports(server: LabHost) -> None:
    """Add the ports and entry points to Traefik's file, which recreates its container."""
    ports, _, command = _find_block("entrypoints.public-game-tcp").partition("    command:\n")
    added = ports.partition("ports: [")[2].partition("]")[0]
    replace_in_file(server, f"{PROJECT}/compose.yaml", "ports: [", f"ports: [{added}, ")
    replace_in_file(server, f"{PROJECT}/compose.yaml", "command:\n", f"command:\n{command}")
    in_project(server, "docker compose up -d")


def check_ipv6_visitor(internet: Internet, server: LabHost, home: LabHost) -> None:
    """The guide's file refuses the visitor. With the variant, an allow list sees the real address."""
    server.run(f"ip address add {_SERVER6}/64 dev eth0 nodad")
    internet.host.run(f"ip address add {_VISITOR6}/64 dev eth0 nodad")
    request = f"curl -k --resolve 'panel.test:443:[{_SERVER6}]' https://panel.test"
    assert "Connection refused" in internet.host.sh(f"{request} -v -m 10").stderr

    labels = (
        "http.routers.panel.entrypoints=public",
        "http.routers.panel.rule=Host(`panel.test`)",
        "http.routers.panel.tls=true",
        "http.routers.panel.middlewares=visitor",
        f"http.middlewares.visitor.ipallowlist.sourcerange={_VISITOR6}",
    )
    start_site(home, "panel", "--net=edge --expose 80", *labels)
    server.outside(f"{PROJECT}/ipv6.yaml").write_text(_find_block("enable_ipv6"))
    server.run(f"echo COMPOSE_FILE=compose.yaml:compose.override.yaml:ipv6.yaml >>{PROJECT}/.env")
    in_project(server, "docker compose down && docker compose up -d")
    until(lambda: internet.visit(request) == f"replica={home.name}", 60, "Traefik admits that address")
    home.run("docker rm -f panel")


def check_tcp_and_udp(internet: Internet, server: LabHost, home: LabHost) -> None:
    shop_images.load(home, "alpine/socat")
    script = f"socat TCP-LISTEN:{_GAME_PORT},fork PIPE & socat UDP-RECVFROM:{_GAME_PORT},fork PIPE"
    service = {"image": "alpine/socat", "init": True, "entrypoint": ["sh", "-c", script]}
    # Of two routers on a UDP entry point, Traefik takes the one whose name sorts last.
    lan_labels = {
        "traefik.enable": "true",
        "traefik.udp.routers.vpn.service": "vpn",
        "traefik.udp.services.vpn.loadbalancer.server.port": str(_GAME_PORT),
    }
    private = ["socat", f"UDP-RECVFROM:{_GAME_PORT},fork", "SYSTEM:echo private"]
    lan = service | {"entrypoint": private, "labels": lan_labels, "networks": ["edge"]}
    home.outside(f"{PROJECT}/game.yaml").write_text(json.dumps({"services": {"game": service, "lan": lan}}))
    home.outside(f"{PROJECT}/labels.yaml").write_text(_find_block("traefik.tcp.routers"))
    compose = "docker compose -f compose.yaml -f compose.override.yaml -f game.yaml -f labels.yaml"
    in_project(home, f"{compose} up -d lan")
    until(lambda: "photos-lan-1" in list_containers(server, "edge"), 60, "the LAN's service is listed")
    in_project(home, f"{compose} up -d game")

    def read_echo(kind: socket.SocketKind) -> bytes:
        with Namespace.of(internet.host).socket(socket.AF_INET, kind) as client:
            client.settimeout(2)
            try:
                client.connect((server.ip, _GAME_PORT))
                client.send(b"move")
                return client.recv(64)
            except OSError:
                return b""

    until(lambda: read_echo(socket.SOCK_STREAM) == b"move", 60, "the TCP service responds")
    until(lambda: read_echo(socket.SOCK_DGRAM) == b"move", 60, "the UDP service responds")

    labels = _find_block("traefik.tcp.routers") + _find_block("proxyprotocol")
    home.outside(f"{PROJECT}/labels.yaml").write_text(labels)
    in_project(home, f"{compose} up -d game")
    client_address = socket.inet_aton(internet.host.ip)
    until(
        lambda: client_address in read_echo(socket.SOCK_STREAM),
        60,
        "the PROXY header has the client's address",
    )
    home.run("docker rm -f photos-game-1 photos-lan-1")


def check_nginx_and_full_name(internet: Internet, server: LabHost, home: LabHost) -> None:
    """nginx on the server reaches home by a short name, and home reaches it only by its full name."""
    shop_images.load(server, "nginx")
    server.outside(f"{PROJECT}/site.conf").write_text(f"server {{ {_find_block('proxy_pass')} }}")
    server.run(
        f"docker run -d --name nginx -p 8080:80 {_WEAVE_DNS} --net proxy_default --net {_AS_HUB}"
        f" -v {PROJECT}/site.conf:/etc/nginx/conf.d/site.conf nginx"
    )
    until(lambda: internet.visit("curl app.example.com:8080") == "app", 60, "nginx serves the site")
    server.run(f"docker rm -f nginx && docker run -d --init --name cache --net {_AS_HUB} busybox sleep 1d")
    home.run(
        f"docker run -d --init --name reader {_WEAVE_DNS} --net photos_default --net edge busybox sleep 1d"
    )
    wait_for_answer(home, "reader", "cache.edge.weave.local.", address(server, "cache"))
    assert not look_up(home, "reader", "cache.")
    server.run("docker rm -f cache")
    home.run("docker rm -f reader")
