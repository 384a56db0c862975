"""Deploys a row of the combination matrix, or asks for all help, and returns what it sees."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from typing import Final

from tests.lab.combinations.deployment import Deployment
from tests.lab.combinations.rows import Configuration
from tests.lab.compare.builds import Build
from tests.lab.compare.sections import Sections, read_host, read_output
from tests.lab.harness import engines
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, networks, wait_for_connections
from tests.lab.networks.hubs import AS_HUB, AS_SPOKE, create_edge

#: The daemons keep some state for up to 20 s after a change, and nothing shows when all of it has ended.
_SETTLE_S: Final = 25


def record_help(build: Build) -> Sections:
    """The help of all commands and daemons, and the completion scripts."""
    with build.open_lab(engines.DEFAULT) as lab:
        host = lab.host(1)
        commands = [
            "weave help",
            *_list_help_commands(host, "--all"),
            *(f"weave completion {shell}" for shell in ("bash", "zsh", "fish")),
            *(f"python -m weave_cli.{daemon} --help" for daemon in ("router", "plugin", "proxy")),
        ]
        return {command: read_output(host, command) for command in commands}


def _list_help_commands(host: LabHost, topic: str) -> Iterator[str]:
    yield f"weave help {topic}"
    text = host.run(f"weave help {topic}")
    is_root = topic == "--all"
    table = text.partition("\nOptions:" if is_root else "\nCommands:")[2]
    for name in re.findall(r"(?m)^  ([a-z][a-z-]*)  ", table):
        yield from _list_help_commands(host, name if is_root else f"{topic} {name}")


def record_row(build: Build, config: Configuration) -> dict[str, Sections]:
    """The state of each member, by its name."""
    with build.open_lab(config.engine) as lab, ExitStack() as stack:
        deployment = Deployment(lab, config)
        deployment.outsider.power_off()  # only its address is needed
        members = deployment.members
        for host in members:
            _fix_identity(host)
        deployment.start()
        if config.release != "current":
            for host in members:
                host.run("weave relaunch", timeout=300)
                wait_for_connections(host, len(members) - 1, timeout=60)
        deployment.enable_recent_features()
        _add_networks(deployment)
        if config.forward:
            server = (deployment.isolated or deployment.shared)[-1]
            terminal = stack.enter_context(members[0].terminal(f"exec weave forward {server.name}:7000"))
            terminal.wait_for("Forwarding")
        until(deployment.has_settled_mtu, 60, "all interfaces have the MTU that the paths allow")
        time.sleep(_SETTLE_S)
        state = {host.name: read_host(host) for host in members}
        if config.only_networks:
            _limit_last_host(deployment)
            state[f"{members[-1].name} with --only-networks"] = read_host(members[-1])
        return state


def _fix_identity(host: LabHost) -> None:
    """The peer name is derived from these files, and the MAC addresses of the bridges from that."""
    host.run(f"printf '%032d\\n' {host.number} | tee /etc/machine-id >{host.disk}/uuid")


def _add_networks(deployment: Deployment) -> None:
    """Create the further networks that the matrix creates in its checks."""
    config, members = deployment.config, deployment.members
    first = members[0]
    options = " --internal" * (config.network == "internal")
    if config.isolate_containers:
        create_edge(members, options + " --ipv6" * config.ipv6)
        deployment.run_container(first, "hub", AS_HUB)
        at_once(
            *(partial(deployment.run_container, host, f"spoke{host.number}", AS_SPOKE) for host in members)
        )
        if config.expose_network:
            first.run("weave expose --network edge")
    if config.ip_range:
        options += " --subnet 10.61.0.0/24 --ip-range 10.61.0.128/26"
        options += " --subnet fd61::/64 --ip-range fd61::1:0:0:0/80" * config.ipv6
        options += " --isolate-containers" * config.isolate_containers
        _create_network(members, "ranged", options)
        deployment.run_container(first, "fixed", "--net=ranged --ip 10.61.0.200")
        deployment.run_container(members[-1], "ranged", "--net=ranged")
        if config.expose_network:
            first.run("weave expose --network ranged")


def _limit_last_host(deployment: Deployment) -> None:
    members = deployment.members
    last = members[-1]
    _create_network(members, "front", "--ipv6" * deployment.config.ipv6)
    last.run("docker rm -f $(docker ps -aq --filter ancestor=busybox)")
    until(lambda: "vethw" not in last.run("ip link"), 30, "the containers' interfaces are gone")
    last.run("weave relaunch --only-networks front", timeout=180)
    last.run("docker run -d --init --name front --net=front $(weave dns-args) busybox sleep 1d")
    wait_for_connections(last, len(members) - 1, timeout=60)
    time.sleep(_SETTLE_S)
    until(lambda: last.run("ls /sys/class/net").count("weavebr-") == 1, 120, "the unused bridges are gone")


def _create_network(hosts: list[LabHost], name: str, options: str) -> None:
    hosts[0].run(f"weave network create {options} {name}")
    until(lambda: all(name in networks(host) for host in hosts), 30, f"all hosts have network {name}")
