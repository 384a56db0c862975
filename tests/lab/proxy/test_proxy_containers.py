"""Containers created through the proxy. The numbers refer to Weave Net's smoke tests."""

from __future__ import annotations

import re

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until, wait_for_ping
from tests.lab.helpers.operations import address, report

_PROXY = "docker -H unix:///var/run/weave/weave.sock"
_RANGE = "10.32.0.0/16"


def via_proxy(host: LabHost, options: str) -> str:
    """Run a docker command through the proxy. It must succeed."""
    return host.run(f"{_PROXY} {options}")


def refused(host: LabHost, options: str, *, status: int, message: str) -> None:
    result = host.sh(f"{_PROXY} {options}")
    assert result.status == status and message in result.stderr, result


def start_via_proxy(host: LabHost, name: str, options: str = "") -> str:
    """Start a long-running container through the proxy and return its weave address."""
    via_proxy(host, f"run -d --name {name} {options} busybox sleep 1000")
    return address(host, name)


def running(host: LabHost) -> set[str]:
    """The names of the running containers, except weave's."""
    return set(host.run("docker ps --format '{{.Names}}'").split()) - {"weave", "weaveproxy"}


@pytest.mark.smoke
def test_names_are_the_same_through_the_proxy_and_the_plugin(launched_host: LabHost) -> None:
    host = launched_host
    host.run(f"{_PROXY} run -d --init --name db -h db busybox sleep 1d")
    host.run("docker run -d --init --name db2 -h db2 --net=weave $(weave dns-args) busybox sleep 1d")
    until(lambda: resolves(host, "db", "db2") == address(host, "db2"), 30, "the plugin's container is known")
    until(lambda: resolves(host, "db2", "db") == address(host, "db"), 30, "the proxy's container is known")

    host.run("docker rename db old")
    until(lambda: host.run("weave dns-lookup old"), 30, "the new name is known")
    until(lambda: not host.run("weave dns-lookup db"), 30, "the old one is not")
    host.run("docker restart weave")
    until(lambda: host.run("weave dns-lookup old"), 30, "the router has the name again")


@pytest.mark.acts("kill or stop a container")
def test_605_to_695_containers_are_attached_before_their_program_starts(host: LabHost) -> None:
    assert host.run("weave env; weave config || true") == "", "there is no proxy yet"
    host.run("weave launch-proxy --rewrite-inspect", timeout=120)
    _check_fixed_address_without_router(host)
    host.run(f"weave launch-router --ipalloc-range={_RANGE}", timeout=120)
    until(lambda: host.run("weave dns-lookup early") == "10.2.1.1", 30, "the router learns the earlier name")
    host.run("docker rm -f early")
    _check_env(host)
    _check_attached_at_start(host)
    _check_errors(host)
    _check_opt_out(host)
    web = _check_names(host)
    _check_inspect(host, web)
    _check_reattach(host, web)
    _check_daemon_restarts(host, web)


def _check_attached_at_start(host: LabHost) -> None:
    """610, 615, 620, 630"""
    seen = via_proxy(
        host,
        "run --rm --name c1 --add-host box:10.9.9.9 busybox sh -c"
        " 'echo pid $$; cat /sys/class/net/ethwe/carrier; hostname -i; ip route; cat /etc/hosts; hostname'",
    )
    assert seen.startswith("pid 1\n1\n10.32.0."), seen
    assert "224.0.0.0/4 dev ethwe" in seen and "\n10.9.9.9     box\n" in seen and seen.endswith("\nc1"), seen
    several = via_proxy(
        host,
        "run --rm -e WEAVE_CIDR='10.2.1.1/24 net:10.32.7.0/24 ip:10.2.2.1/24' --net=none busybox"
        " ip -4 -o addr show ethwe",
    )
    assert re.findall(r"inet (\S+)", several) == ["10.2.1.1/24", "10.32.7.1/24", "10.2.2.1/24"]
    assert via_proxy(host, "run --rm -v /etc:/w:ro busybox ls /w/hostname") == "/w/hostname"


def _check_errors(host: LabHost) -> None:
    """610; no container is left partially attached"""
    message = 'exec: "foo": executable file not found in $PATH'
    refused(host, "run --rm busybox foo", status=127, message=message)
    refused(host, "run --rm busybox touch /w/w", status=1, message="Read-only file system")
    refused(host, "run --rm busybox sh -c 'exit 42'", status=42, message="")
    message = "range 10.99.0.0/24 out of bounds"
    refused(
        host, "run --name bad -e WEAVE_CIDR=net:10.99.0.0/24 busybox sleep 1000", status=125, message=message
    )
    assert running(host) == set()
    host.run("docker rm bad")
    until(lambda: report(host)["IPAM"]["ActiveIPs"] == 0, 60, "all addresses are released")


def _check_opt_out(host: LabHost) -> None:
    """660"""
    assert "ethwe" not in via_proxy(host, "run --rm -e WEAVE_CIDR=none busybox ip link")
    assert "10.32." not in via_proxy(host, "run --rm --net=host busybox ip -4 -o addr")


def _check_names(host: LabHost) -> str:
    """630, 635; returns the address of `web` for the following checks"""
    web = start_via_proxy(host, "web", "--restart=always")
    other = start_via_proxy(host, "other", "-h foo.weave.local")
    shared = via_proxy(host, "run --rm --net=container:web busybox ip -4 -o addr show ethwe")
    assert f"inet {web}/16" in shared
    via_proxy(host, "run -d --name guest --net=container:web busybox sleep 1000")
    assert host.run("weave ps guest").split()[1:] == host.run("weave ps web").split()[1:]
    via_proxy(host, "rm -f guest")
    for container, target in (("other", "web"), ("web", "foo"), ("web", "foo.weave.local"), ("web", other)):
        wait_for_ping(host, container, target)
    assert host.run("weave dns-lookup web") == web
    return web


def _check_inspect(host: LabHost, web: str) -> None:
    """605"""
    form = (
        "{{slice .Name 1}} {{.NetworkSettings.MacAddress}}"
        " {{.NetworkSettings.IPAddress}}/{{.NetworkSettings.IPPrefixLen}}"
    )
    assert via_proxy(host, f"inspect -f '{form}' web") == host.run("weave ps web")
    form = "{{.Path}} {{.Args}} {{.Config.Entrypoint}} {{.HostConfig.Binds}} {{.Mounts}}"
    assert via_proxy(host, f"inspect -f '{form}' web") == "sleep [1000] [] [] []"
    assert '"sleep 1000"' in via_proxy(host, "ps --filter name=web --format '{{.Command}}'")
    assert web in via_proxy(host, "inspect web")


def _check_reattach(host: LabHost, web: str) -> None:
    """640"""
    via_proxy(host, "restart -t 0 web")
    assert address(host, "web") == web, "attached before the response is sent"
    until(lambda: host.run("weave dns-lookup web") == web, 60, "its name is back")
    host.run("kill -KILL $(docker inspect -f '{{.State.Pid}}' web)")
    # Docker may still show the previous run, in which a ping would fail.
    until(
        lambda: host.run("docker inspect -f '{{.RestartCount}} {{.State.Running}}' web") == "1 true",
        30,
        "Docker starts it again",
    )
    until(
        lambda: via_proxy(host, "exec web ip -4 -o addr show ethwe").count(f"inet {web}/16"), 60, "attached"
    )
    wait_for_ping(host, "other", "web", timeout=60)


def _check_daemon_restarts(host: LabHost, web: str) -> None:
    """640, 695"""
    host.run("docker restart -t 5 weaveproxy")
    until(lambda: host.sh(f"{_PROXY} version").status == 0, 30, "the proxy is back")
    wait_for_ping(host, "other", web)
    host.run("docker stop weave")
    message = "weave container is not running."
    refused(host, "run --name away busybox sleep 1000", status=125, message=message)
    assert running(host) == {"web", "other"}
    via_proxy(host, "create --name late busybox sleep 1000")
    host.run("docker start late")  # no client waits for the attach, so the container waits for the router
    host.run("docker start weave")
    until(lambda: address(host, "late").startswith("10.32."), 60, "attached when the router is back")
    wait_for_ping(host, "late", "web", timeout=60)


def test_195_630_660_680_current_proxy_options_apply_at_container_start(host: LabHost) -> None:
    host.run(f"weave launch-router --ipalloc-range={_RANGE}", timeout=120)
    host.run("weave launch-proxy --no-default-ipalloc --without-dns --no-rewrite-hosts --no-multicast-route")
    assert "ethwe" not in via_proxy(host, "run --rm busybox ip link")
    seen = via_proxy(
        host,
        "run --name box -e WEAVE_CIDR= busybox"
        " sh -c 'ip -4 -o addr show ethwe; ip route; cat /etc/hosts /etc/resolv.conf; hostname'",
    )
    assert "inet 10.32." in seen and "224.0.0.0" not in seen, seen
    assert "weave" not in seen.replace("ethwe", "") and not seen.endswith("box"), seen

    # Docker's socket may have another path.
    host.run("weave stop-proxy && ln -sf /var/run/docker.sock /run/alternative.sock")
    match = "'^[^-]+-(?P<app>[^-]*)-[^-]+$'"
    host.run(
        "DOCKER_HOST=unix:///run/alternative.sock weave launch-proxy --no-default-ipalloc=false"
        f" --hostname-from-label=called --hostname-match {match} --hostname-replacement '$app'"
    )
    assert "224.0.0.0/4 dev ethwe" in via_proxy(host, "start -a box"), "the proxy's current options apply"
    assert via_proxy(host, "run --rm --label=called=x-seetwo-y busybox hostname") == "seetwo"


def _check_fixed_address_without_router(host: LabHost) -> None:
    """610, 630, 650"""
    options = "-d --name early -h early.weave.local -e WEAVE_CIDR=10.2.1.1/24 busybox sleep 1000"
    host.run(f"docker $(weave config) run {options}")
    assert address(host, "early") == "10.2.1.1"
    message = "the weave router is not running; see 'weave status'"
    options = "-e WEAVE_CIDR='10.2.1.2/24 net:default' busybox true"
    refused(host, f"run --rm {options}", status=125, message=message)


def _check_env(host: LabHost) -> None:
    """685, 690; `weave run` assigns one address, and the proxy leaves its container unchanged"""
    assert host.run('eval "$(weave env)"; echo $DOCKER_HOST') == "unix:///var/run/weave/weave.sock"
    assert host.sh("docker -H tcp://127.0.0.1:12375 ps").status == 1, "a socket only, as Docker has it"
    host.run('eval "$(weave env)"; weave run 10.2.1.13/24 --name=own -t busybox sh')
    assert host.run("weave ps own").split()[2:] == ["10.2.1.13/24"]
    assert host.run("docker inspect -f '{{.Path}} {{.Mounts}}' own") == "sh []"
    host.run("docker rm -f own")
