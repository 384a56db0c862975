"""A real Traefik with the settings of docs/examples/shop/compose.yaml, and small sites behind it."""

from __future__ import annotations

import re
import shlex
from typing import Final

from tests.lab.compose import shop_images
from tests.lab.compose.shop import DOCS
from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import LabHost
from tests.lab.needs import CACHE

_PROJECT: Final = (DOCS / "examples/shop/compose.yaml").read_text()
RETRY: Final = "=".join(re.findall(r'traefik\.(\S+\.attempts): "(\d+)"', _PROJECT)[0])


def format_labels(*labels: str) -> str:
    """Docker's options for Traefik labels, which are given without their prefix."""
    return " ".join(f"-l {shlex.quote(f'traefik.{label}')}" for label in ("enable=true", *labels))


def start_traefik(host: LabHost, name: str, sockets: str, options: str, *arguments: str) -> None:
    """Start Traefik on the socket docker.sock in the directory `sockets`."""
    program = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
    if not host.run("docker images -q busybox:1.37"):
        shop_images.load(host, "busybox:1.37")  # it has the dynamic loader
    settings = re.findall(r"^ +- (--.*)$", _PROJECT, re.MULTILINE)
    (entry_point,) = re.findall(r"(--entrypoints\.\w+)\.address=:80$", _PROJECT, re.MULTILINE)
    settings.append(f"{entry_point}.asdefault=true")  # so that the sites need no label for it
    host.run(
        f"docker run -d --name {name} --restart=always -v {program}:/traefik:ro -v {sockets}:/discovery:ro"
        f" {options} busybox:1.37 /traefik {shlex.join([*settings, *arguments])}"
    )


def start_site(host: LabHost, name: str, options: str, *labels: str, port: int = 80) -> None:
    """Start a web server that responds with its host's name, and drains like the shop's."""
    script = (
        f"mkdir -p /www; echo replica={host.name} >/www/index.html;"
        f" trap 'sleep 5; exit' TERM; httpd -f -p {port} -h /www & wait"
    )
    host.run(
        f"docker run -d --name {name} --restart=always {options} {format_labels(*labels)}"
        f" busybox sh -c {shlex.quote(script)}"
    )
