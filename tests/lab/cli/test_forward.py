"""`weave forward` reaches containers on other hosts and networks, and leaves nothing behind."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

import pytest

from tests.lab.checks import assert_refused, until
from tests.lab.hosts import AS_DOCKER_USER, LabHost
from tests.lab.remote_docker import has_no_helper, listening

_CLIENT: Final = Path(__file__).with_name("forward_client.py").read_text()
#: A fake ssh that connects to the engine as the remote command would.
_SSH: Final = "#!/bin/sh\nexec docker -H tcp://$HOST1:2375 system dial-stdio\n"
_LAPTOP: Final = "export DOCKER_HOST=ssh://server PATH=/run/laptop:$PATH;"


def start_server(host: LabHost, name: str, options: str) -> None:
    host.run(
        f"docker run -d --init --name {name} {options} busybox"
        f" nc -ll -p 7000 -e sh -c 'echo {name}; cat; echo end'"
    )


def greeting(host: LabHost, port: int) -> str:
    return host.run(f"busybox nc 127.0.0.1 {port} </dev/null").partition("\n")[0]


def wait_for_name(host: LabHost, container: str) -> None:
    until(lambda: container in host.run("weave report"), 20, f"{host.name} knows {container}")


@pytest.mark.night
def test_forwarding_through_a_host_that_has_no_container_on_the_network(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    server, other = two_hosts
    other.run("mkdir -p /run/laptop && cat > /run/laptop/ssh && chmod +x /run/laptop/ssh", stdin=_SSH)
    with listening(server, "--tls=false", "-H", "tcp://0.0.0.0:2375"):
        server.run("weave launch")
        other.run("weave launch --wait $HOST1 && weave network create --internal shop")
        start_server(other, "shop-db", "--net shop --network-alias db")
        start_server(other, "blog-db", "--net weave --network-alias db")
        wait_for_name(server, "blog-db")
        until(lambda: server.run("docker network inspect shop"), 20, "the server has the network")
        assert_refused(server.sh("weave forward db:7000"), "on the networks shop, weave")
        assert has_no_helper(server)
        _check_from_a_laptop(server, other)
        _check_as_docker_user(server, other)
        other.run("docker rm -f shop-db2 && weave network rm shop")
        server.run("weave reset")  # otherwise the engine restarts slowly


def _check_from_a_laptop(server: LabHost, laptop: LabHost) -> None:
    command = "env --default-signal=INT weave forward db.shop.weave.local:7000"
    with laptop.terminal(f"{_LAPTOP} {command} & read; kill -INT $!; wait $!") as terminal:
        terminal.wait_for(r"Forwarding 127.0.0.1:7000 to db.shop.weave.local:7000 \(\S+ on network shop\)")
        listeners = laptop.run("ss -Hltn 'sport = 7000' | awk '{print $4}'").split()
        assert set(listeners) - {"[::1]:7000"} == {"127.0.0.1:7000"}
        assert server.run("ss -Hltn 'sport = 7000'") == ""
        assert_refused(laptop.sh(f"{_LAPTOP} weave forward db:7000"), "the port is in use")
        assert laptop.run("python3 - 7000", stdin=_CLIENT, timeout=180) == "shop-db"

        laptop.run("docker stop shop-db")
        until(lambda: greeting(laptop, 7000) == "", 20, "connections are refused")
        start_server(laptop, "shop-db2", "--net shop --network-alias db")
        until(lambda: greeting(laptop, 7000) == "shop-db2", 20, "the new container is reached")
        terminal.wait_for("no running container has the name|cannot connect to")
        laptop.run("docker rm shop-db")

        terminal.type("")
        assert terminal.wait_for_end() == 130
        assert "forwarding has stopped" in terminal.seen
    assert has_no_helper(server)


def _check_as_docker_user(server: LabHost, other: LabHost) -> None:
    start_server(other, "fixed", "-h fixed.weave.local")
    other.run("weave attach 10.2.1.1/24 fixed")
    wait_for_name(server, "fixed.weave.local")
    for options, name in (("--network weave db", "blog-db"), ("--attach 10.2.1.9/24 fixed", "fixed")):
        with server.terminal(f"exec {AS_DOCKER_USER} weave forward -o json {options}:7000 0") as terminal:
            document = terminal.wait_for(r"\n}\n")
            port = json.loads(document[document.index("{") :])["data"]["localPort"]
            assert greeting(server, port) == name
        # Leaving the block has sent SIGKILL.
        until(lambda: has_no_helper(server), 30, "Docker has removed both containers")
    until(lambda: "weave-forward" not in server.run("weave status dns"), 20, "their names are gone")
