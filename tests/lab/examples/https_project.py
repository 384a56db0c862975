"""The Compose projects of docs/guides/https.md on lab hosts."""

from __future__ import annotations

import json
import re
import shutil
from functools import partial
from typing import Final

from tests.lab.compose import compose_plugin, shop_images
from tests.lab.compose.shop import DOCS
from tests.lab.examples.internet import Internet
from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import networks
from tests.lab.needs import CACHE

GUIDE: Final = (DOCS / "guides/https.md").read_text()
PROJECT: Final = "/var/lib/project"
PASSWORD: Final = "correct horse"
_PUBLIC_NAME_SERVER: Final = "9.9.9.9"
_SETTING: Final = "DB_PASSWORD=secret"


def in_project(host: LabHost, command: str, directory: str = PROJECT) -> str:
    """Run a command in the directory of a Compose project, and answer prompts for a password."""
    return host.run(f"cd {directory} && {command}", timeout=240, stdin=f"{PASSWORD}\n" * 2)


def replace_in_file(host: LabHost, path: str, old: str, new: str) -> None:
    file = host.outside(path)
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


def prepare_server(server: LabHost, internet: Internet) -> None:
    """Point Traefik at the ACME server. It is mounted into a small image, because importing it takes long."""
    compose_plugin.install(server)
    shutil.copytree(DOCS / "examples/https/server", server.outside(PROJECT))
    replace_in_file(server, f"{PROJECT}/compose.yaml", _PUBLIC_NAME_SERVER, internet.host.ip)
    shop_images.load(server, "busybox:1.37")  # it has the dynamic loader
    server.run("docker tag busybox:1.37 traefik:3.7")
    server.outside(f"{PROJECT}/acme.pem").write_text(internet.start_authority())
    program = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
    acme = "--certificatesresolvers.letsencrypt.acme"
    service = {
        "volumes": [f"{program}:/traefik:ro", "./acme.pem:/acme.pem:ro"],
        "entrypoint": [
            "/traefik",
            "--global.checknewversion=false",
            f"{acme}.caserver={internet.directory_url}",
            f"{acme}.cacertificates=/acme.pem",
            f"{acme}.keytype=EC256",  # each RSA key would take seconds
            f"{acme}.certificatesduration=1",  # look for expiring certificates each minute, not each day
        ],
    }
    override = json.dumps({"services": {"traefik": service}})
    server.outside(f"{PROJECT}/compose.override.yaml").write_text(override)


def start_existing_project(home: LabHost) -> None:
    compose_plugin.install(home)
    home.run(f"docker tag busybox busybox:1.37 && mkdir {PROJECT}")
    shutil.copy(DOCS / "examples/https/home/compose.yaml", home.outside(PROJECT))
    home.outside(f"{PROJECT}/.env").write_text(_SETTING)  # without a final newline, as some editors save it
    in_project(home, "docker compose up -d")


def follow_guide(server: LabHost, home: LabHost) -> None:
    shutil.copy(DOCS / "examples/https/home/compose.override.yaml", home.outside(PROJECT))
    output = ""
    for prompt, command in re.findall(r"^(server|home)\$ (.+)$", GUIDE, re.MULTILINE):
        token = "".join(re.findall(r"weave1_\w+", output))
        output = in_project(server if prompt == "server" else home, command.replace("weave1_...", token))
        if "network create" in command:
            assert "edge" in networks(home)
    assert _SETTING in home.outside(f"{PROJECT}/.env").read_text().splitlines()


def check_sites(internet: Internet) -> None:
    visits = re.findall(r"^laptop\$ (.+)\n(.+)$", GUIDE, re.MULTILINE)
    assert len(visits) == 2
    for command, page in visits:
        visit = partial(internet.visit, command, stdin=f"{PASSWORD}\n")
        until(lambda visit=visit, page=page: visit() == page, 180, f"{command} prints {page}")
