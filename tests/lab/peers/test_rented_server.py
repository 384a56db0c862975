"""A server joins, moves, and is restored and replaced, while home is behind a NAT that accepts nothing."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.lab.compose import compose_plugin, shop_images
from tests.lab.examples.tutorial import read_steps
from tests.lab.harness import conda_forge
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.host_snapshot import take_snapshot
from tests.lab.helpers.nat import Hide, translating
from tests.lab.helpers.operations import at_once, list_problems, start, wait_for_connections
from tests.lab.needs import CACHE
from tests.lab.peers.health import wait_until_ok

_DOCS = Path(__file__).parents[3] / "docs"
_STARTS = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker ps -q)"


@pytest.fixture
def hide(lab: Lab) -> Iterator[Hide]:
    with translating(lab) as add:
        yield add


def read_guide(page: str, heading: str, block: int = 0) -> list[tuple[str, str]]:
    """The prompts and commands of a code block after this heading."""
    text = (_DOCS / "guides" / page).read_text().partition(f"## {heading}\n")[2]
    return re.findall(r"(?m)^(\w+)\$ (.*)", text.split("```")[1 + 2 * block])


def follow(steps: list[tuple[str, str]], hosts: dict[str, LabHost], **values: str) -> None:
    assert steps
    output = ""
    for prompt, text in steps:
        host = hosts[prompt]
        command = re.sub("[A-Z_]+", lambda match: values.get(match[0], match[0]), text)
        if command.startswith("weave place"):
            host.run(f"cd /var/lib/shop && {command}", timeout=240)
        else:
            output = host.run(output if "weave1_" in command else command, timeout=240)


@pytest.mark.acts("dial an invited host")
def test_server_joins_by_name_after_an_interrupted_wait(
    two_hosts: tuple[LabHost, LabHost], hide: Hide
) -> None:
    server, home = two_hosts
    hide(home, server)
    hosts_file = home.run("cat /etc/hosts")
    home.run(f"echo {server.ip} server.test >>/etc/hosts && weave launch --encrypt", timeout=120)
    address = start(home, "db")
    assert "weave invite --dial" in server.sh(home.run("weave invite")).stderr

    token = home.run(f"weave invite -q --dial {server.ip}:7000")  # no program listens there
    assert f" {server.ip}:7000" in home.run("weave invite ls")
    before = take_snapshot(server)
    with server.terminal(f"weave launch --join {token}") as terminal:
        terminal.wait_for(f"Waiting for the inviter to connect to this host at {server.ip}:7000")
        listener = until(lambda: server.run("ss -Hltnp sport 6783"), 20, "the launch listens")
        server.run(f"kill -INT {re.findall('pid=([0-9]+)', listener)[0]}")
        assert terminal.wait_for_end() != 0
    assert take_snapshot(server) == before

    steps = read_guide("nat.md", "Inviting a server from home")
    follow(steps, {"home": home, "server": server}, SERVER_ADDRESS="server.test")
    assert home.run("weave status targets") == "server.test"
    assert server.run("weave status targets") == ""
    server.run(f"weave stop && weave launch --join {token}", timeout=120)
    wait_until_ok(server, 2)
    start(server, "client")
    wait_for_ping(server, "client", address)
    home.run("cat >/etc/hosts", stdin=f"{hosts_file}\n")


@pytest.mark.night
@pytest.mark.timeout(600)
@pytest.mark.plain_hosts
def test_join_is_repeated_once_udp_is_open(lab: Lab, three_hosts: tuple[LabHost, ...], hide: Hide) -> None:
    server, home, second = three_hosts
    for host in (home, second):
        hide(host, server)
    home.run("weave launch --encrypt", timeout=120)
    second.run(home.run("weave invite"), timeout=120)
    assert "a name that resolves" in home.sh("weave invite --dial missing.invalid").stderr
    launch = home.run(f"weave invite --dial {server.ip}")
    for port in (6783, 6784):
        lab.block_udp(port, server)
    assert "UDP ports 6783 and 6784" in server.sh(launch, timeout=180).stderr
    assert server.run("docker ps -aq") == ""
    lab.unblock()
    server.run(launch, timeout=180)
    wait_for_connections(server, 2, timeout=120)
    for host in three_hosts:
        wait_until_ok(host, 3)

    # The second host was never given the server's address.
    home.run("weave stop")
    second.run("weave stop && weave launch --resume", timeout=120)
    wait_for_connections(second, 1, timeout=120)


@pytest.mark.night
@pytest.mark.plain_hosts
def test_server_is_reinstalled_at_the_same_address(two_hosts: tuple[LabHost, LabHost], hide: Hide) -> None:
    server, home = two_hosts
    hide(home, server)
    home.run("weave launch --encrypt", timeout=120)
    address = start(home, "db")
    used = home.run(f"weave invite --dial {server.ip}")
    server.run(used, timeout=180)
    server.replace()
    home.run(f"weave revoke {server.name}")

    refused = server.sh(used, timeout=180)
    assert "did not reach this host" in refused.stderr and "Open TCP port 6783" in refused.stderr
    assert server.run("docker ps -aq") == ""

    launch = home.run(f"weave invite --dial {server.ip}")
    home.run("docker restart weave", timeout=120)
    server.run(launch, timeout=180)
    start(server, "client")
    wait_for_ping(server, "client", address)
    assert home.run("weave status targets") == server.ip
    wait_until_ok(home, 2)


def _install_shop(host: LabHost, *, is_server: bool) -> None:
    compose_plugin.install(host)
    shutil.copytree(_DOCS / "examples/shop", host.outside("/var/lib/shop"))
    shop_images.load(host, "busybox:1.37", "redis:7", "postgres:15")
    if is_server:
        traefik = conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
        host.run(
            "docker create --name base --entrypoint /traefik busybox:1.37"
            f" && docker cp {traefik} base:/traefik && docker commit base traefik:3.7 && docker rm base",
            timeout=240,
        )
    else:
        host.run("docker tag busybox:1.37 traefik:3.7")  # Compose also needs the other host's images


def _wait_for_site(server: LabHost, home: LabHost) -> None:
    replica = home.run("docker exec shop-api-1 hostname")
    page = f"replica={replica} db=[0-9.]+ visits=[0-9]+"
    until(lambda: re.match(page, server.sh("curl -sm 10 localhost:8080").stdout), 90, "the site answers")


@pytest.mark.night
@pytest.mark.timeout(900)
def test_shop_gets_a_new_server(
    three_hosts: tuple[LabHost, ...], hide: Hide, request: pytest.FixtureRequest
) -> None:
    lost, home, server = three_hosts
    for host in three_hosts:
        request.addfinalizer(host.replace)
    hide(home, lost, server)
    at_once(*(partial(_install_shop, host, is_server=host is not home) for host in three_hosts))
    tutorial = [
        (prompt, command) for prompt, command, _ in read_steps(end="## 5.") if command.startswith("weave")
    ]
    follow(tutorial, {"host1": lost, "host2": home})
    _wait_for_site(lost, home)

    # Each accepts or makes one connection, and exits when that ends.
    home.run("docker run -di --init --name reader --net=shop busybox nc -l -p 9000")
    until(lambda: ":9000" in home.run("docker exec reader netstat -ltn"), 20, "the reader listens")
    home.run(
        "docker run -d --init --name writer --net=shop busybox"
        " sh -c 'while sleep 1; do echo line; done | nc reader 9000'"
    )
    until(lambda: home.run("docker logs reader"), 20, "the connection is open")
    starts = home.run(_STARTS)

    lost.power_off()
    steps = [step for block in (0, 1) for step in read_guide("backup.md", "Replacing a lost host", block)]
    follow(steps, {"home": home, "server": server}, OLDNAME=lost.name, SERVER_ADDRESS=server.ip)
    _wait_for_site(server, home)

    received = home.run("docker logs reader")
    until(lambda: home.run("docker logs reader") != received, 20, "the connection is still open")
    assert home.run(_STARTS) == starts
    assert home.run("weave status targets") == server.ip
    for host in (home, server):
        wait_until_ok(host, 2)


@pytest.mark.night
@pytest.mark.timeout(900)
@pytest.mark.parametrize("as_services", [False, True], ids=["containers", "services"])
def test_server_is_restored_from_an_old_copy_at_another_address(
    three_hosts: tuple[LabHost, ...], hide: Hide, request: pytest.FixtureRequest, as_services: bool
) -> None:
    lost, home, server = three_hosts
    for host in (lost, server):
        request.addfinalizer(host.replace)
    hide(home, lost, server)
    if as_services:
        boot_with_systemd(lost)
    lost.run(
        "weave launch --encrypt && weave network create shop && weave discovery enable shop", timeout=180
    )
    if as_services:
        lost.run("weave install-service", timeout=180)
    home.run(lost.run("weave invite"), timeout=120)
    home.run("weave network wait shop")
    address = start(home, "db", "--net=shop")
    start(lost, "web", "--net=shop")
    ((_, archive),) = read_guide("backup.md", "Restoring a host from a backup")
    until(lambda: lost.sh(f"cd /tmp && {archive}").status == 0, 60, "no file changes while tar runs")
    wait_for_ping(lost, "web", address)
    assert lost.run("stat -c %a /tmp/weave.tgz") == "600"
    shutil.copy(lost.outside("/tmp/weave.tgz"), server.outside("/tmp/weave.tgz"))

    # The copy misses a network, addresses that were handed over, and a new secret.
    wait_for_connections(home, 1, timeout=60)
    lost.run("weave network create later")
    home.run("weave network wait later")
    later = start(home, "later", "--net=later")
    server.run(lost.run("weave invite"), timeout=120)
    lost.run(f"weave revoke {server.name}")
    server.run("weave reset --force", timeout=120)
    lost.power_off()

    extract, launch = (command for _, command in read_guide("backup.md", "Restoring a host from a backup", 1))
    server.run(f"cd /tmp && {extract}")
    server.run(launch, timeout=180)
    steps = read_guide("nat.md", "If the server's address changes")
    until(lambda: steps[0][1] in home.sh("weave doctor").stdout, 90, "doctor suggests the guide's command")
    follow(steps, {"home": home}, NEW_ADDRESS=server.ip)
    wait_for_connections(server, 1, timeout=90)
    server.run("weave network wait later")
    for network, target in (("shop", address), ("later", later)):
        assert start(server, network, f"--net={network}") != target
        wait_for_ping(server, network, target)
    discover = "curl -s --unix-socket /var/lib/weave-discovery/shop/docker.sock localhost/containers/json"
    until(lambda: address in server.run(discover), 30, "discovery lists the container at home")
    wait_until_ok(home, 2)
    assert list_problems(server) == []
