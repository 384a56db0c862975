"""Publishes a project whose labels were written for another Traefik, as docs/guides/https.md advises."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

from tests.lab.discovery.traefik import start_site
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.examples.https_project import in_project
from tests.lab.examples.internet import Internet
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until

#: Each is a router, and the first part of a public DNS name.
SITES: Final = ("protected", "tls", "resolver", "file")

_DIRECTORY: Final = "/var/lib/wiki"
_PAGE: Final = "wiki"
_NOT_FOUND: Final = "404 page not found"
_LAN_NAME: Final = "wiki.home.lan"
_PORT_LABEL: Final = "http.services.wiki.loadbalancer.server.port"
_LABELS: Final = {
    "enable": "true",
    _PORT_LABEL: "8000",
    **{f"http.routers.{site}.rule": f"Host(`{site}.example.com`)" for site in SITES},
    **{f"http.routers.{site}.entrypoints": "public" for site in SITES},
    # Routers for the LAN, with the usual entry points or none.
    **{f"http.routers.lan-{name}.rule": f"Host(`{_LAN_NAME}`)" for name in ("default", "web", "websecure")},
    **{f"http.routers.lan-{name}.entrypoints": name for name in ("web", "websecure")},
    "http.routers.protected.middlewares": "wiki-login",
    "http.middlewares.wiki-login.forwardauth.address": "http://login:8000/",
    "http.routers.tls.tls": "true",
    "http.routers.resolver.tls.certresolver": "other",
    "http.routers.file.middlewares": "auth@file",
    "tcp.routers.wiki.rule": "HostSNI(`*`)",
    "tcp.routers.wiki-web.rule": "HostSNI(`*`)",
    "tcp.routers.wiki-web.entrypoints": "web,websecure",
    "tcp.services.wiki.loadbalancer.server.port": "8000",
}
#: What the guide advises for those labels.
_CORRECTIONS: Final = {
    "docker.network": "wiki_default",
    "http.routers.tls.tls.certresolver": "letsencrypt",
    "http.routers.resolver.tls.certresolver": "letsencrypt",
    "http.routers.file.middlewares": "wiki-login",
}


def check_real_project(internet: Internet, server: LabHost, home: LabHost) -> None:
    def visit(site: str, options: str = "") -> str:
        return internet.visit(f"curl {options} https://{site}.example.com")

    def visit_lan_name() -> str:
        return internet.visit(f"curl -k --resolve {_LAN_NAME}:443:{server.ip} https://{_LAN_NAME}")

    _write_project(home)
    _write_override(home, {}, "wiki")
    in_project(home, "docker compose up -d", _DIRECTORY)
    until(lambda: visit("protected", "-w '%{http_code}'") == "500", 180, "the login service is not on edge")
    assert visit_lan_name() == _NOT_FOUND
    _check_tcp_routers_stay_private(internet)
    for site in ("tls", "resolver"):
        assert "TRAEFIK DEFAULT CERT" in visit(site, "-k -w '%{certs}'")
    assert visit("file", "-k") == _NOT_FOUND

    _write_override(home, _CORRECTIONS, "wiki", "login")
    in_project(home, "docker compose up -d", _DIRECTORY)
    for site in SITES:
        until(lambda site=site: visit(site) == _PAGE, 180, f"site {site} works with the guide's advice")

    health_check = "http.services.wiki.loadbalancer.healthcheck.path=/"
    labels = _LABELS | _CORRECTIONS
    router = [f"{name}={value}" for name, value in labels.items() if name.startswith("http.routers.tls.")]
    start_site(home, "replica", "--net=edge", f"{_PORT_LABEL}=8000", health_check, *router, port=8000)
    until(lambda: visit("tls") == _NOT_FOUND, 60, "Traefik drops a service whose replicas differ")
    find_fix(server, "define the same Traefik service wiki differently")
    in_project(home, "docker rm -f replica && docker compose down", _DIRECTORY)


def _check_tcp_routers_stay_private(internet: Internet) -> None:
    assert internet.visit("curl http://app.example.com:443") == _NOT_FOUND
    assert internet.visit("curl http://app.example.com") == "Moved Permanently"


def _write_project(home: LabHost) -> None:
    script = f"echo {_PAGE} >/tmp/index.html; exec httpd -f -p 8000 -h /tmp"
    service = {"image": "busybox", "init": True, "command": ["sh", "-c", script]}
    services = {"wiki": service | {"labels": _add_prefix(_LABELS)}, "login": service}
    home.run(f"mkdir {_DIRECTORY}")
    home.outside(f"{_DIRECTORY}/compose.yaml").write_text(json.dumps({"services": services}))


def _write_override(home: LabHost, labels: Mapping[str, str], *on_edge: str) -> None:
    services: dict[str, dict[str, object]] = {name: {"networks": ["default", "edge"]} for name in on_edge}
    services["wiki"]["labels"] = _add_prefix(labels)
    override = {"services": services, "networks": {"edge": {"external": True}}}
    home.outside(f"{_DIRECTORY}/compose.override.yaml").write_text(json.dumps(override))


def _add_prefix(labels: Mapping[str, str]) -> dict[str, str]:
    return {f"traefik.{name}": value for name, value in labels.items()}
