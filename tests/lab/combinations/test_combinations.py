"""The same checks in each configuration of the combination matrix."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from ipaddress import ip_address, ip_interface, ip_network
from itertools import permutations
from typing import Final

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.lab.combinations import security_checks
from tests.lab.combinations.deployment import (
    ALIAS,
    LOW_MTU,
    LOW_UNDERLAY_MTU,
    NETWORK,
    Address,
    Container,
    Deployment,
)
from tests.lab.combinations.rows import ALL, Configuration
from tests.lab.discovery.discovery_client import list_containers, wait_for_containers
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.shell import CommandError
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.host_snapshot import take_snapshot
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import at_once, report, wait_for_connections
from tests.lab.helpers.other_builds import DIRECTORY
from tests.lab.helpers.remote_docker import has_no_helper
from tests.lab.helpers.stored_config import PRUNE, read_effective
from tests.lab.networks.hubs import AS_HUB, AS_SPOKE, EDGE, check_roles, create_edge, start_member
from tests.sealed_overlay import sealed_overlay

#: Docker changes these for the first bridge with IPv6, and does not change them back.
_OF_DOCKER: Final = re.compile(r"sysctl: ipv6/conf/\w+/(force_)?forwarding:|ip6tables: :FORWARD DROP")
_PAGES: Final = ("", "services", "targets", "connections", "peers", "dns", "ipam", "topology", "config")
_COMMANDS: Final = (
    *(f"status {page}" for page in _PAGES),
    "ps",
    "network ls",
    "discovery ls",
    "report",
    "version",
)


@pytest.fixture
def deployment(lab: Lab, config: Configuration) -> Iterator[Deployment]:
    with closing(Deployment(lab, config)) as deployment:
        yield deployment


@pytest.mark.guarantees(
    "is disconnected before any of its data is used",
    "sees which hosts communicate, and how much",
    "| read the router's status |",
    "Containers do not reach the ports between hosts",
    "weaveDNS answers containers and the host itself",
    "With a password, the VXLAN port is closed to others",
    "is read-only. Changes need root",
    "No container of `weave` runs with `--privileged`",
)
@pytest.mark.timeout(1800)  # the rows with systemd services are the longest scenarios
@pytest.mark.parametrize(
    ("engine", "config"),
    [
        pytest.param(config.engine, config, id=config.label, marks=[pytest.mark.night] if index else [])
        for index, config in enumerate(ALL)
    ],
    indirect=["engine"],
)
@pytest.mark.plain_hosts
def test_features_work_together_and_survive_restarts(deployment: Deployment) -> None:
    members = deployment.members
    for host in members:
        host.run("rm -f /run/weave-password")  # an earlier test may have left it, and this one removes it
    before = [take_snapshot(host) for host in members]
    deployment.start()
    if deployment.config.release != "current":
        upgrade(deployment)
    deployment.enable_recent_features()
    run_checks(
        deployment,
        check_traffic,
        check_names,
        check_discovery,
        check_exposure,
        check_forward,
        check_hubs,
        check_ip_range,
        check_doctor,
        check_status,
        *security_checks.ALL,
    )
    restart(deployment, members[:1], "weave relaunch --recreate router")
    restart(deployment, members, f"weave stop && {PRUNE} && weave launch --resume")
    run_checks(deployment, check_traffic, check_discovery, check_exposure, check_doctor)
    if deployment.config.only_networks:
        check_only_networks(deployment)
    at_once(*(partial(check_reset, *pair) for pair in zip(members, before, strict=True)))


def run_checks(deployment: Deployment, *checks: Callable[[Deployment], None]) -> None:
    """Run all checks even if one fails, because a deployment takes minutes."""
    failures = []
    for check in checks:
        try:
            check(deployment)
        except (AssertionError, CommandError) as error:
            failures.append(error)
    if failures:
        raise ExceptionGroup("failed checks", failures)


def upgrade(deployment: Deployment) -> None:
    restart(deployment, deployment.members, "weave relaunch")
    for host in deployment.members:
        assert json.loads(host.run("weave version -o json"))["data"]["outdated"] == []
        host.run(f"rm -r {DIRECTORY}")


def restart(deployment: Deployment, hosts: Sequence[LabHost], command: str) -> None:
    """Run a command that restarts the daemons and must keep their configuration."""
    for host in hosts:
        before = read_effective(host), read_service_options(host)
        assert len(before[1]) == 2 * deployment.config.services
        host.run(command, timeout=180)
        assert (read_effective(host), read_service_options(host)) == before, command
    for host in deployment.members:
        wait_for_connections(host, len(deployment.members) - 1, timeout=60)


def read_service_options(host: LabHost) -> list[set[str]]:
    """The options with which each of weave's systemd services runs."""
    lines = host.sh(
        "for unit in /etc/systemd/system/weave-{router,plugin}.service; do test -e $unit &&"
        " xargs -0 </proc/$(systemctl show --property=MainPID --value ${unit##*/})/cmdline; done"
    ).stdout.splitlines()
    return [{word for word in line.split() if word.startswith("--")} - {"--resume"} for line in lines]


def check_only_networks(deployment: Deployment) -> None:
    first, *_, last = deployment.members
    first.run(f"weave network create {'--ipv6 ' * deployment.config.ipv6}front")
    assert_refused(last.sh("weave relaunch --only-networks front"), "would cut off what is in use")
    last.run("docker rm -f $(docker ps -aq --filter ancestor=busybox)")
    until(lambda: "vethw" not in last.run("ip link"), 30, "the containers' interfaces are gone")
    last.run("weave relaunch --only-networks front", timeout=180)
    for host in (first, last):
        host.run(
            f"docker run -d --init --name front{host.number} --net=front $(weave dns-args) busybox sleep 1d"
        )
    for near, far in ((first, last), (last, first)):
        wait_for_ping(near, f"front{near.number}", f"front{far.number}.front.weave.local", timeout=60)
    for command in ("docker network create -d weavemesh other", "weave run busybox true", "weave expose"):
        assert "--only-networks front" in last.sh(command).stderr, command
    assert "only the containers on front" in last.sh("weave doctor --verbose").stdout
    assert "not tested" in first.run(f"weave connectivity test --hosts {last.name}", timeout=180)
    check_doctor(deployment)


def check_traffic(deployment: Deployment) -> None:
    """Containers reach each other by name, with the largest packets that their interfaces allow."""
    until(deployment.has_settled_mtu, 60, "all interfaces have the MTU that the paths allow")
    pairs = [*permutations(deployment.shared, 2), *permutations(deployment.isolated, 2)]
    for family in deployment.container_families:
        at_once(*(partial(check_path, deployment, *pair, family) for pair in pairs))
        if deployment.config.expose:
            client = deployment.shared[1]
            wait_for_ping(client.host, client.name, f"-{family} gateway")
            deployment.members[0].run(full_size_ping(client.weave_address(family)))


def check_path(deployment: Deployment, client: Container, server: Container, family: int) -> None:
    config, target = deployment.config, server.weave_address(family)
    wait_for_ping(client.host, client.name, f"-{family} {server.name}")
    if config.mtu == "option":
        assert target.mtu == LOW_MTU
    elif config.mtu == "underlay":
        assert target.mtu < LOW_UNDERLAY_MTU
    pid = client.host.run(f"docker inspect -f '{{{{.State.Pid}}}}' {client.name}")
    client.host.run(f"nsenter -n -t {pid} {full_size_ping(target)}")


def check_names(deployment: Deployment) -> None:
    """Aliases resolve only on their network, and shared names leave out a paused container."""
    for container in deployment.shared:
        container.host.run(f"weave dns-add {container.name} -h pool.weave.local")
    check_pause(deployment, deployment.shared, "pool.weave.local")
    if deployment.isolated:
        client, server, *_ = deployment.isolated
        alias = f"{ALIAS}{server.host.number}"
        wait_for_answer(client.host, client.name, alias, server.weave_address(4).ip)
        assert not look_up(client.host, deployment.shared[0].name, f"{alias}.weave.local")
        check_pause(deployment, deployment.isolated, f"{ALIAS}.{NETWORK}.weave.local")


def check_pause(deployment: Deployment, containers: Sequence[Container], name: str) -> None:
    def wait_for(expected: Sequence[Container]) -> None:
        for family in deployment.container_families:
            addresses = (container.weave_address(family).ip for container in expected)
            wait_for_answer(containers[0].host, containers[0].name, name, *addresses, family=family)

    *others, paused = containers
    wait_for(containers)
    paused.host.run(f"docker pause {paused.name}")
    try:
        wait_for(others)
    finally:
        paused.host.run(f"docker unpause {paused.name}")


def check_discovery(deployment: Deployment) -> None:
    """Each socket lists the containers of its network, and no others."""
    host = deployment.members[0]
    for network, containers in (("weave", deployment.shared), (NETWORK, deployment.isolated)):
        if deployment.config.discovery and containers:
            by_name = {
                container.name if network == NETWORK else f"{container.name}.{container.host.name}": container
                for container in containers
            }
            wait_for_containers(host, network, *by_name)
            for name, row in list_containers(host, network).items():
                endpoint = row["NetworkSettings"]["Networks"][network]
                for family in deployment.container_families:
                    key = "IPAddress" if family == 4 else "GlobalIPv6Address"
                    assert endpoint[key] == by_name[name].weave_address(family).ip


def check_exposure(deployment: Deployment) -> None:
    """The first host, and the outsider that it admits, resolve and reach the last host's container."""
    if not deployment.config.expose_network:
        return
    host, server = deployment.members[0], (deployment.isolated or deployment.shared)[-1]
    name = f"{ALIAS}{server.host.number}.{NETWORK}" if deployment.isolated else server.name
    exposure = report(host)["Exposures"][-1]
    lookup = f"busybox nslookup {name}.weave.local {exposure['DNSServer']}"
    for family, cidr in zip(deployment.container_families, exposure["Addresses"], strict=True):
        target = server.weave_address(family)
        until(lambda ip=target.ip: ip in host.sh(lookup).stdout.split(), 30, f"{host.name} resolves {name}")
        host.run(full_size_ping(target))
        if deployment.isolated and family in deployment.config.families:
            route = f"{ip_interface(cidr).network} via {deployment.address(host, family)}"
            deployment.outsider.run(f"ip route add {route}")
            try:
                deployment.outsider.run(full_size_ping(target))
                assert family == 6 or target.ip in deployment.outsider.sh(lookup).stdout.split()
            finally:
                deployment.outsider.run(f"ip route del {route}")


def check_forward(deployment: Deployment) -> None:
    """The first host reaches a port of the last host's container, by name."""
    if not deployment.config.forward:
        return
    host, server = deployment.members[0], (deployment.isolated or deployment.shared)[-1]
    with server.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as listener:
        listener.bind(("", 7000))
        listener.listen()
        listener.settimeout(30)
        with host.terminal(f"exec weave forward {server.name}:7000") as terminal:
            terminal.wait_for("Forwarding")
            host.run("echo hello >/dev/tcp/127.0.0.1/7000")
            with listener.accept()[0] as connection:
                connection.settimeout(30)
                assert connection.recv(100) == b"hello\n"
    until(partial(has_no_helper, host), 30, "Docker has removed the helper containers")


def check_hubs(deployment: Deployment) -> None:
    """The spokes of all hosts reach a hub and an exposed host, but not each other."""
    config = deployment.config
    if not config.isolate_containers:
        return
    first = deployment.members[0]
    options = {"--internal": config.network == "internal", "--ipv6": config.ipv6}
    create_edge(deployment.members, " ".join(option for option, is_on in options.items() if is_on))
    spokes = [start_member(host, f"spoke{host.number}", AS_SPOKE) for host in deployment.members]
    check_roles(start_member(first, "hub", AS_HUB), spokes)
    if config.expose_network:
        first.run(f"weave expose --network {EDGE}")
        for address in spokes[-1].addresses:
            first.run(f"ping -c1 -w10 {address}")
        first.run(f"weave hide --network {EDGE}")


def check_ip_range(deployment: Deployment) -> None:
    """Containers of all hosts get addresses from the range, and reach one with a fixed address outside it."""
    config = deployment.config
    if not config.ip_range:
        return
    first = deployment.members[0]
    ranges = {4: ip_network("10.61.0.128/26"), 6: ip_network("fd61::1:0:0:0/80")}
    options = f"--subnet 10.61.0.0/24 --ip-range {ranges[4]}"
    options += f" --subnet fd61::/64 --ip-range {ranges[6]}" * config.ipv6
    options += " --internal" * (config.network == "internal")
    options += " --isolate-containers" * config.isolate_containers
    first.run(f"weave network create {options} ranged")
    server = deployment.run_container(first, "fixed", "--net=ranged --ip 10.61.0.200")
    assert server.weave_address(4).ip == "10.61.0.200"
    for host in deployment.members:
        client = deployment.run_container(host, f"ranged{host.number}", "--net=ranged")
        for family in deployment.container_families:
            assert ip_address(client.weave_address(family).ip) in ranges[family]
        if not config.isolate_containers:
            host.run(f"docker exec {client.name} ping -c1 -w10 10.61.0.200")
    if config.expose_network:
        assert ip_address(first.run("weave expose --network ranged").split()[0]) in ranges[4]
        first.run("weave hide --network ranged")


def full_size_ping(target: Address) -> str:
    headers = 28 if target.family == 4 else 48
    return f"ping -c1 -w10 -M do -s {target.mtu - headers} {target.ip}"


def check_doctor(deployment: Deployment) -> None:
    """Doctor reports no failure, and only warnings that are expected on this machine."""

    def is_healthy(host: LabHost) -> bool:
        findings = json.loads(host.sh("weave doctor -o json", timeout=180).stdout)["data"]["findings"]
        problems = [finding for finding in findings if finding["verdict"] in ("warning", "failure")]
        assert not [finding for finding in problems if not is_true_warning(deployment.config, finding)]
        return True

    for host in deployment.members:
        # After a restart, a connection takes a while to reach its best overlay.
        until(partial(is_healthy, host), 60, f"doctor finds no problem on {host.name}", every=2)


def is_true_warning(config: Configuration, finding: dict[str, str]) -> bool:
    if finding["verdict"] != "warning":
        return False
    if finding["code"] == "gateway.ipv6":  # Docker 20.10 does not manage ip6tables
        return config.ipv6 and 6 in config.families and config.engine == "20.10"
    return config.has_password and sealed_overlay() == "sleeve" and "has no WireGuard" in finding["seen"]


def check_status(deployment: Deployment) -> None:
    """Every view responds, and shows the containers of all hosts."""
    host = deployment.members[0]
    addresses = [
        container.weave_address(family).ip
        for container in (*deployment.shared, *deployment.isolated)
        for family in deployment.container_families
    ]
    for command in _COMMANDS:
        host.run(f"weave {command}")
        assert json.loads(host.run(f"weave {command} -o json"))["data"], command
    if deployment.config.has_password:
        members = host.run("weave status members")
        assert all(member.name in members for member in deployment.members), members
    assert report(host)["Router"]["Shortcut"]["Enabled"] != deployment.config.no_shortcut
    names = host.run("weave status dns")
    overview = host.run("curl -sf 127.0.0.1:6784/overview")
    assert json.loads(overview)
    for address in addresses:
        assert address in names and address in overview
    metrics = text_string_to_metric_families(host.run("curl -sf 127.0.0.1:6784/metrics") + "\n")
    (connections,) = (metric for metric in metrics if metric.name == "weave_connections")
    established = [sample.value for sample in connections.samples if sample.labels["state"] == "established"]
    assert sum(established) == len(deployment.members) - 1


def check_reset(host: LabHost, before: set[str]) -> None:
    host.run("docker rm -f $(docker ps -aq --filter ancestor=busybox); rm -f /run/weave-password")
    # Its sockets stay, as after a crash.
    host.run("docker ps -qf name=weaveproxy | xargs -r docker kill")
    host.run("weave reset", timeout=180)
    # Docker creates this network for the first container of any plugin, and keeps it.
    host.sh("docker network rm docker_gwbridge")

    def is_as_before() -> bool:
        changes = sorted(line for line in take_snapshot(host) ^ before if not _OF_DOCKER.match(line))
        assert not changes, [f"{'-' if line in before else '+'} {line}" for line in changes]
        return True

    until(is_as_before, 10, f"{host.name} is as it was")
