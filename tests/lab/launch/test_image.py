"""The image built from the installation has everything that router and plugin need, and is built once."""

from __future__ import annotations

import pytest

from tests.lab.hosts import LabHost
from weave_cli.base.names import image_name

_IMAGE = image_name()
_IMPORTS = "aiohttp, asyncio, ctypes, docker, nacl.bindings, pyroute2, requests, sqlite3, ssl, yarl"


def _id(host: LabHost, name: str = _IMAGE) -> str:
    return host.run(f"docker image inspect --format '{{{{.Id}}}}' {name}")


def test_daemons_start_in_the_image_without_capabilities(host: LabHost) -> None:
    host.run("weave setup", timeout=120)
    in_image = f"docker run --rm --net=none --cap-drop=ALL {_IMAGE}"
    assert host.run(f"{in_image} python -c 'import {_IMPORTS}; print(ssl.OPENSSL_VERSION)'").startswith(
        "OpenSSL"
    )
    assert "--ipalloc-range" in host.run(f"{in_image} python -m weave_cli.router --help")
    assert "--mesh-network-name" in host.run(f"{in_image} python -m weave_cli.plugin --help")


def test_iptables_of_both_backends_work_in_it(host: LabHost) -> None:
    host.run("weave setup", timeout=120)
    in_image = f"docker run --rm --net=none --cap-drop=ALL --cap-add=NET_ADMIN --cap-add=NET_RAW {_IMAGE}"
    rule = "-t nat -A POSTROUTING -s 10.0.0.0/8 -m addrtype --dst-type LOCAL -j MASQUERADE"
    for program in ("iptables-nft", "iptables-legacy"):
        host.run(f"{in_image} {program} {rule}")


@pytest.mark.smoke
@pytest.mark.full
def test_second_setup_does_not_rebuild(host: LabHost) -> None:
    host.run("weave setup", timeout=120)
    image_id = _id(host)
    host.run("weave setup")
    assert _id(host) == image_id


def test_stale_image_is_replaced_and_leaves_nothing_behind(host: LabHost) -> None:
    host.sh(f"docker image rm {_IMAGE}")
    host.run(f"tar -cf - -C /etc hostname | docker import - {_IMAGE}")
    before = _id(host)
    host.run("weave setup", timeout=120)
    assert _id(host) != before
    assert before not in host.run("docker image ls --all --quiet --no-trunc")


@pytest.mark.night
def test_other_name_of_a_stale_image_is_kept(host: LabHost) -> None:
    before = _id(host, "busybox")
    host.sh(f"docker image rm {_IMAGE}")
    host.run(f"docker tag busybox {_IMAGE}")
    host.run("weave setup", timeout=120)
    assert _id(host) != before
    assert _id(host, "busybox") == before
