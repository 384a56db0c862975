"""`weave forward` reaches containers on other hosts and networks, and leaves nothing behind."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER, LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.remote_docker import has_no_helper, listening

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


@contextmanager
def _forwarding(host: LabHost, target: str) -> Iterator[int]:
    """Run `weave forward`, and yield its local port."""
    with host.terminal(f"exec weave forward {target}:7000 0") as terminal:
        output = terminal.wait_for(r"Forwarding 127.0.0.1:\d+ ")
        yield int(output.rpartition("127.0.0.1:")[2].split()[0])


def test_forwarding_to_a_lan_takes_no_address_there(launched_pair: tuple[LabHost, LabHost]) -> None:
    host, neighbour = launched_pair
    subnet = host.run("echo ${HOST1%.*}")
    host.run(
        f"docker network create -d macvlan -o parent=eth0 --subnet {subnet}.0/24 --gateway {subnet}.254 lan"
    )
    start_server(host, "pihole", f"--net lan --ip {subnet}.53")
    members = "docker network inspect lan -f '{{range .Containers}}{{.Name}} {{end}}'"
    with _forwarding(host, "pihole") as port:
        assert host.run(members).split() == ["pihole"]
        assert greeting(host, port) == "pihole"
        # The sidecar keeps the former namespace alive.
        host.run("docker run -d --init --net container:pihole busybox sleep 1d && docker restart -t 0 pihole")
        until(lambda: greeting(host, port) == "pihole", 20, "the restarted container is reached")

    start_server(neighbour, "printer", "--net host")
    with _forwarding(host, "$HOST2") as port:
        assert host.run(members).split() == ["pihole"]
        assert greeting(host, port) == "printer"
    until(lambda: has_no_helper(host), 30, "Docker has removed the helpers")


def test_forwarding_to_a_wildcard_and_to_a_name_that_starts_several_ids(launched_host: LabHost) -> None:
    host = launched_host
    shared = "docker ps -aq | cut -c1 | sort | uniq -d | head -1 | grep ."
    name = host.run(
        f"until {shared}; do docker create --net none busybox >/dev/null || exit; done", timeout=180
    )
    start_server(host, "web", f"--net weave --network-alias {name}")
    host.run("weave dns-add web -h '*.app.weave.local'")
    wait_for_name(host, "*.app.weave.local")
    for target in (name, "x.app.weave.local"):
        with _forwarding(host, target) as port:
            assert greeting(host, port) == "web"
            opted_out = "docker ps -q --filter label=com.centurylinklabs.watchtower.enable=false"
            assert host.run(opted_out) == host.run("docker ps -q --filter label=works.weave")
    until(lambda: has_no_helper(host), 30, "Docker has removed the helpers")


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
