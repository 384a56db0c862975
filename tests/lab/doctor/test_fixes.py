"""Doctor's fixes work when pasted into a shell, and keep a host's encryption and options."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.advice import accepted, decided
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose, find_fix
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.copies import copy_host
from tests.lab.helpers.operations import address, report, start, wait_for_connections, write_password
from weave_cli.base.constants import CONTENT_LABEL, image_name

#: One option of each daemon.
_OPTIONS = "--no-discovery --mesh-network-name=corp --no-rewrite-hosts"
_API = "curl -fsS --unix-socket /run/weave/router.sock"


def wait_until_clean(host: LabHost, *phrases: str) -> None:
    """Doctor has no warning, and no note with these phrases. The host is encrypted and has its options."""

    def is_clean() -> bool:
        for row in diagnose(host):
            assert row["verdict"] == "note" or "no WireGuard" in row["seen"], row
            assert not any(text in f"{row['seen']} {row['why']}" for text in phrases), row
        return True

    until(is_clean, 90, f"doctor on {host.name} finds no problem")
    router = report(host)["Router"]
    assert router["Encryption"] and not router["PeerDiscovery"]
    assert set(_OPTIONS.split()) <= set(host.run("ps -eww -o args").split())


def read_config(host: LabHost) -> dict[str, Any]:
    config = json.loads(host.run("weave status config -o json"))["data"]
    options = {name: value for daemon in config["daemons"] for name, value in daemon["options"].items()}
    return {"encryption": config["encryption"], **options}


def follow(host: LabHost, *phrases: str, changes: str = "") -> str:
    """Run and return the fix of these findings. It must cure the host, and change only `changes`."""
    before = read_config(host)
    fix = accepted(find_fix(host, *phrases))
    host.run(fix, timeout=LIMIT_S)
    wait_until_clean(host, *phrases)
    after = read_config(host)
    assert {name for name in before | after if before.get(name) != after.get(name)} == set(changes.split())
    return fix


def launch(host: LabHost, options: str = "") -> None:
    """Launch with a password, which a wrong fix would drop silently, unlike a member's secret."""
    password = write_password(host, "correct horse battery staple")
    host.run(f"weave launch {password} {_OPTIONS} {options}", timeout=LIMIT_S)


def relaunch(host: LabHost, options: str = "", *, variables: str = "") -> None:
    host.run(f"{variables} weave relaunch {options}", timeout=LIMIT_S)


@pytest.fixture
def members(two_hosts: tuple[LabHost, LabHost]) -> tuple[LabHost, LabHost]:
    first, second = two_hosts
    first.run(f"weave launch --encrypt {_OPTIONS} --dns-domain=corp.internal", timeout=LIMIT_S)
    invite = find_fix(first, "no peers to connect to").split("'")[1]
    second.run(f"weave launch --join {first.run(f'{invite} -q')} {_OPTIONS}", timeout=LIMIT_S)
    return two_hosts


def test_stopped_daemons(host: LabHost) -> None:
    host.run("weave doctor", timeout=LIMIT_S)
    launch(host)
    host.run("weave stop", timeout=LIMIT_S)
    follow(host, "is stopped")

    host.run("docker stop weave")
    follow(host, "available until it runs")

    path = "/run/docker/plugins/weave.sock"
    host.run(f"docker kill weaveplugin && rm {path}")
    host.run(f"python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind(\"{path}\")'")
    follow(host, "Docker has plugin networks", "call that needs the plugin")


@pytest.mark.night
def test_rules_and_containers_without_their_daemons(host: LabHost) -> None:
    launch(host)
    host.run("weave stop && iptables -F WEAVE-INPUT", timeout=LIMIT_S)
    follow(host, "rules are incomplete", "bridge without router")

    host.run("docker stop weave && iptables -I FORWARD -i absent -j DROP")
    follow(host, "no router is running to reorder")
    host.run("iptables -D FORWARD -i absent -j DROP")

    host.run("docker $(weave config) create --init --name proxied busybox sleep 1d && weave stop-proxy")
    follow(host, "the proxy is not running")
    host.run("weave stop-proxy && docker start proxied")
    follow(host, "have not started yet")
    until(lambda: host.run("docker exec proxied pidof sleep"), 60, "the container's program runs")
    assert address(host, "proxied")


@pytest.mark.night
def test_wrong_options(lab: Lab, host: LabHost) -> None:
    options = "-H tcp://0.0.0.0:12000 -H unix:///run/weave/own.sock --ipalloc-default-subnet=10.33.0.0/16"
    host.run(f"weave launch --encrypt {_OPTIONS} {options}", timeout=LIMIT_S)
    follow(host, "the proxy accepts any client", changes="-H")
    assert read_config(host)["-H"] == ["unix:///run/weave/own.sock", "tcp://127.0.0.1:12000"]

    relaunch(host, variables="WEAVE_HTTP_CHANGES=anyone")
    follow(host, "can change the router", changes="WEAVE_HTTP_CHANGES")

    relaunch(host, variables="WEAVE_HTTP_ADDR=0.0.0.0:6784")
    follow(host, "HTTP API listens on", changes="WEAVE_HTTP_ADDR")

    lab.set_mtu(host, 1400)
    follow(host, "the network device allows", changes="--mtu")

    host.run("weave prime && ip route add 10.40.0.0/16 dev eth0")
    try:
        follow(host, "the machines on that route", changes="--ipalloc-range --ipalloc-default-subnet")
        assert start(host, "web", "--net=corp").startswith("10.64.")
        host.run("docker rm -f web && weave stop", timeout=LIMIT_S)
        assert "ranges.routes" not in [row["code"] for row in diagnose(host)], "the stored range counts"
    finally:
        host.run("ip route del 10.40.0.0/16")


@pytest.mark.night
def test_addresses_of_containers(members: tuple[LabHost, LabHost]) -> None:
    first, second = members
    start(first, "both", "--net=corp")
    first.run("weave attach 10.32.9.9/24 both")
    follow(first, "is attached twice")

    for host, name in ((first, "web"), (first, "twin"), (second, "far")):
        start(host, name, "--cap-add NET_ADMIN")
    ip = first.run("weave attach web")
    first.run(f"{_API} -X DELETE http://localhost/ip/$(docker inspect -f '{{{{.Id}}}}' web)")
    follow(first, "the router does not know")

    second.run(f"weave attach far && docker exec far ip address add {ip}/12 dev ethwe")
    follow(second, "which belongs to")

    first.run("weave attach 10.2.0.1/24 web")
    second.run("weave attach 10.2.0.1/24 far")
    follow(second, "which is also in use on")

    first.run(f"weave attach twin && docker exec twin ip address add {ip}/12 dev ethwe")
    follow(first, "have the same address ")


@pytest.mark.night
def test_hosts_that_refuse_each_other(two_hosts: tuple[LabHost, LabHost]) -> None:
    first, second = two_hosts
    launch(first)
    first.run("weave prime")
    launch(second, "--ipalloc-range=10.2.0.0/16")
    second.run("weave prime && weave connect $HOST1")
    follow(second, "different --ipalloc-range", changes="--ipalloc-range")

    second.run("weave reset", timeout=LIMIT_S)
    launch(second)
    first.run("weave expose net:10.32.1.0/24 net:10.32.2.0/24")
    second.run("weave expose && weave connect $HOST1")
    follow(second, "started separately")

    second.run(f"weave reset && weave launch {_OPTIONS} $HOST1", timeout=LIMIT_S)
    fix = find_fix(second, "the same password")
    token = first.run(fix.split("'")[1] + " -q")
    second.run(decided(fix).replace("TOKEN", token), timeout=LIMIT_S)
    wait_until_clean(second)

    relaunch(second, "--nickname=host1")
    follow(second, "hosts are called", changes="--nickname")
    wait_until_clean(first)

    first.run("weave reset", timeout=LIMIT_S)
    follow(second, "has left the mesh")


@pytest.mark.night
def test_undivided_range(two_hosts: tuple[LabHost, LabHost]) -> None:
    first, second = two_hosts
    launch(first, "--ipalloc-init=consensus=2")
    launch(second, "--ipalloc-init=consensus=2 $HOST1")
    follow(second, "in reserve until the range is divided")


@pytest.mark.night
def test_removed_and_copied_hosts(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    first, second = two_hosts
    launch(first)
    launch(second, "$HOST1")
    start(second, "kept", "--net=corp")
    second.run("docker stop weave")
    until(lambda: "taken over" in first.run("weave rmpeer host2"), 60, "host2 is removed")
    second.run("docker start weave")
    follow(second, "they belong to other hosts", "other hosts own addresses")

    second.run("docker rm -f kept")
    second.power_off()
    copy = copy_host(lab, second, 3)
    try:
        second.boot()
        wait_for_connections(first, 1, timeout=LIMIT_S)
        copy.boot()
        copy.run(
            decided(find_fix(copy, "so the copy is refused", "one is a copy of the other")), timeout=LIMIT_S
        )
        relaunch(copy, "--nickname=copy")
        wait_until_clean(copy)
    finally:
        copy.replace()  # it has the source's machine ID


@pytest.mark.night
def test_paths_between_hosts(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    first, second = two_hosts
    # Between trusted hosts, the kernel carries the traffic even without WireGuard.
    trusted = "--trusted-subnets=$HOST1/32,$HOST2/32"
    launch(first, trusted)
    launch(second, f"{trusted} $HOST1")
    drop = "INPUT -t mangle -p udp -m length --length 1360: -j DROP"
    first.run(f"iptables -I {drop}")
    try:
        second.run("docker restart weave")
        assert "On all hosts" in find_fix(first, "uses more CPU")
        first.run(follow(second, "uses more CPU", changes="--mtu"), timeout=LIMIT_S)
    finally:
        first.run(f"iptables -D {drop}")

    lab.set_mtu(second, 1300)
    second.run("docker restart weave")
    second.run(decided(find_fix(second, "but containers use an MTU")), timeout=LIMIT_S)
    follow(first, "traffic between them needs sleeve", changes="--mtu")
    wait_until_clean(second)

    first.run("ip address add 10.40.0.1/32 dev eth0")
    second.run("ip route add 10.40.0.1 dev eth0")
    try:
        second.run("weave connect --replace 10.40.0.1 && docker restart weave")
        fix = decided(find_fix(second, "would disconnect the mesh"))
        for host in two_hosts:
            host.run(fix, timeout=LIMIT_S)
        for host in two_hosts:
            wait_until_clean(host)
    finally:
        first.run("ip address del 10.40.0.1/32 dev eth0")
        second.run("ip route del 10.40.0.1")


@pytest.mark.night
def test_images(spare_host: LabHost) -> None:
    host = spare_host
    launch(host)
    host.run(f"docker tag {image_name()} kept && docker rmi {image_name()}")
    follow(host, "is not built yet")

    host.run(f"docker create --name template {image_name()} true")
    host.run(f"docker commit -c 'LABEL {CONTENT_LABEL}=other' template {image_name()}")
    follow(host, "built from another installation")

    host.run(f"docker commit template {image_name()} && docker rm template")
    follow(host, "runs a different build")


@pytest.mark.night
def test_docker_settings(spare_host: LabHost) -> None:
    host = spare_host
    boot_with_systemd(host)
    launch(host)
    host.run("echo nameserver 127.0.0.53 >/etc/resolv.conf")
    host.run("weave dns-default enable && echo {} >/etc/docker/daemon.json")
    follow(host, "no longer the first name server")

    host.run("weave stop-plugin")
    follow(host, "the router learns the host")

    relaunch(host, "--dns-listen-address=$HOST1:53")
    follow(host, "weaveDNS has moved to")

    host.run("systemctl reset-failed docker")  # it allows only three starts a minute
    relaunch(host, "--no-dns --unset dns-listen-address")
    follow(host, "depend on the fallback servers")

    relaunch(host, "--unset no-dns")
    host.run("weave stop && ip address flush docker0", timeout=LIMIT_S)
    follow(host, "weaveDNS listens on that address", changes="--no-dns")


@pytest.mark.night
def test_services(spare_host: LabHost) -> None:
    host = spare_host
    boot_with_systemd(host)
    launch(host)
    host.run("weave install-service && weave connectivity test", timeout=LIMIT_S)
    host.run("docker network rm corp")
    follow(host, "network corp is missing")

    if host.engine.version.startswith("28."):
        # As if the plugin had been launched on an engine that writes correct files.
        host.run("sed -i -E 's/ \"?--containers-dir=\\S+//' /etc/systemd/system/weave-plugin.service")
        host.run("systemctl daemon-reload && systemctl restart weave-plugin")
        follow(host, "without access to the /etc/hosts")

    host.run("weave stop", timeout=LIMIT_S)
    follow(host, "is stopped")


@pytest.mark.night
def test_bridges(lab: Lab, spare_host: LabHost) -> None:
    host = spare_host
    lab.set_families(host, 4, 6)
    host.run("docker network create -o com.docker.network.bridge.name=docker_gwbridge docker_gwbridge")
    start(host, "old", "--init --net=docker_gwbridge")
    launch(host, "--ipv6")
    follow(host, "has no IPv6")

    host.run("weave stop-plugin")
    start(host, "guest", "--net=bridge")
    host.run("ip link set $(ls /sys/class/net/docker0/brif) master weave")
    follow(host, "but its network allows")
