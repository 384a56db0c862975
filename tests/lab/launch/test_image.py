"""The image built from the installation has everything that the daemons need, and is built once."""

import pytest

from tests.lab.launch.containers import run
from weave_cli.base.constants import image_name

_IMAGE = image_name()
_IMPORTS = "aiohttp, asyncio, ctypes, docker, h11, nacl.bindings, pyroute2, requests, sqlite3, ssl, yarl"
_READ_ID = f"docker image inspect --format '{{{{.Id}}}}' {_IMAGE}"


def test_the_image_is_complete_and_is_not_rebuilt(launched_host):
    host = launched_host
    in_image = "docker run --rm --net=none --cap-drop=ALL"
    script = f"import {_IMPORTS}; print(ssl.OPENSSL_VERSION)"
    assert host.run(f"{in_image} {_IMAGE} python -c '{script}'").startswith("OpenSSL")
    rule = "-t nat -A POSTROUTING -s 10.0.0.0/8 -m addrtype --dst-type LOCAL -j MASQUERADE"
    for program in ("iptables-nft", "iptables-legacy"):
        host.run(f"{in_image} --cap-add=NET_ADMIN --cap-add=NET_RAW {_IMAGE} {program} {rule}")

    since = host.run("date +%s.%N")
    run(host, "weave setup")
    assert host.run(f"docker events --filter type=image --since {since} --until $(date +%s.%N)") == ""


@pytest.mark.night
def test_stale_image_is_replaced_and_leaves_nothing_behind(host):
    host.sh(f"docker image rm {_IMAGE}")
    host.run(f"tar -cf - -C /etc hostname | docker import - {_IMAGE}")
    before = host.run(_READ_ID)
    run(host, "weave setup")
    assert host.run(_READ_ID) != before
    assert before not in host.run("docker image ls --all --quiet --no-trunc")
