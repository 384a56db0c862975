"""Containers created through the proxy. The numbers refer to Weave Net's smoke tests."""

from __future__ import annotations

import re

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines
from tests.lab.operations import address, report
from tests.lab.shell import Result

_PROXY = "docker -H unix:///var/run/weave/weave.sock"
_RANGE = "10.32.0.0/16"

two_engines = on_engines("28.5", night=("20.10",))


def via_proxy(host: LabHost, options: str) -> str:
    """Run a docker command through the proxy. It must succeed."""
    return host.run(f"{_PROXY} {options}")


def refused(host: LabHost, options: str, *, status: int, message: str) -> Result:
    result = host.sh(f"{_PROXY} {options}")
    assert result.status == status and message in result.stderr, result
    return result


def start_via_proxy(host: LabHost, name: str, options: str = "", *, command: str = "sleep 1000") -> str:
    """Start a long-running container through the proxy and return its weave address."""
    via_proxy(host, f"run -d --name {name} {options} busybox {command}")
    return address(host, name)


def running(host: LabHost) -> set[str]:
    """The names of the running containers, except weave's."""
    return set(host.run("docker ps --format '{{.Names}}'").split()) - {"weave", "weaveproxy"}


@two_engines
def test_605_to_695_containers_are_attached_before_their_program_starts(host: LabHost) -> None:
    host.run(f"weave launch-router --ipalloc-range={_RANGE}", timeout=120)
    host.run("weave launch-proxy --rewrite-inspect", timeout=120)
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
    assert via_proxy(host, "run --rm --user 1000 --read-only --cap-drop=ALL busybox hostname -i").startswith(
        "10.32."
    )
    assert via_proxy(host, "run --rm --entrypoint grep busybox ^1$ /sys/class/net/ethwe/carrier") == "1"
    assert via_proxy(host, "run --rm -v /etc:/w:ro busybox ls /w/hostname") == "/w/hostname"


def _check_errors(host: LabHost) -> None:
    """610; no container is left partially attached"""
    message = 'exec: "foo": executable file not found in $PATH'
    refused(host, "run --rm busybox foo", status=127, message=message)
    refused(host, "run --rm busybox touch /w/w", status=1, message="Read-only file system")
    refused(host, "run --rm busybox sh -c 'exit 42'", status=42, message="")
    message = "WEAVE_CIDR: invalid CIDR address: 10.2.1.1."
    refused(host, "run --name bad -e WEAVE_CIDR=10.2.1.1 busybox true", status=125, message=message)
    message = "range 10.99.0.0/24 out of bounds"
    refused(
        host, "run --name bad -e WEAVE_CIDR=net:10.99.0.0/24 busybox sleep 1000", status=125, message=message
    )
    assert running(host) == set()
    host.run("docker rm bad")
    until(lambda: report(host)["IPAM"]["ActiveIPs"] == 0, 60, "all addresses are released")


def _check_opt_out(host: LabHost) -> None:
    """660"""
    for options in ("-e WEAVE_CIDR=none", "--net=none -e WEAVE_CIDR=none"):
        assert "ethwe" not in via_proxy(host, f"run --rm {options} busybox ip link")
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
    for options in ("", "-e WEAVE_CIDR=10.2.1.9/24"):
        refused(host, f"run --name away {options} busybox sleep 1000", status=125, message=message)
        assert running(host) == {"web", "other"}
        host.run("docker rm away")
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

    host.run("weave stop-proxy")
    match = "'^[^-]+-(?P<app>[^-]*)-[^-]+$'"
    host.run(
        f"weave launch-proxy --hostname-from-label=called --hostname-match {match}"
        " --hostname-replacement '$app'"
    )
    assert "224.0.0.0/4 dev ethwe" in via_proxy(host, "start -a box"), "the proxy's current options apply"
    for options, name in (
        ("--name=x-seeone-y", "seeone"),
        ("--label=called=x-seetwo-y", "seetwo"),
        ("--name=plain", "plain"),
        ("--name=x-other-z -h own.weave.local", "own.weave.local"),
    ):
        assert via_proxy(host, f"run --rm {options} busybox hostname") == name


def test_630_to_690_env_and_config_point_to_the_proxy(host: LabHost) -> None:
    assert host.run("weave env; weave config || true") == "", "there is none yet"
    host.run("weave launch-proxy", timeout=120)
    _check_fixed_address_without_router(host)
    host.run(f"weave launch-router --ipalloc-range={_RANGE}", timeout=120)
    assert host.run("weave dns-lookup early") == "10.2.1.1", "the router learns what was there before"
    _check_weave_run(host)
    assert host.run("docker $(weave config) run --rm busybox hostname -i").startswith("10.32.")
    output = host.run(
        'eval "$(weave env)"; weave version; echo $DOCKER_HOST; docker run --rm busybox hostname -i'
    )
    assert "\nunix:///var/run/weave/weave.sock\n10.32." in output, output
    assert host.sh("docker -H tcp://127.0.0.1:12375 ps").status == 1, "a socket only, as Docker has it"
    _check_listen_addresses(host)


def _check_fixed_address_without_router(host: LabHost) -> None:
    """610, 630, 650"""
    options = "-d --name early -h early.weave.local -e WEAVE_CIDR=10.2.1.1/24 busybox sleep 1000"
    host.run(f"docker $(weave config) run {options}")
    assert address(host, "early") == "10.2.1.1"
    message = "the weave router is not running; start it with 'weave launch --resume'"
    options = "-e WEAVE_CIDR='10.2.1.2/24 net:default' busybox true"
    refused(host, f"run --rm {options}", status=125, message=message)


def _check_weave_run(host: LabHost) -> None:
    """685: one address, and no changes by the proxy"""
    host.run('eval "$(weave env)"; weave run 10.2.1.13/24 --name=own -t busybox sh')
    assert host.run("weave ps own").split()[2:] == ["10.2.1.13/24"]
    assert host.run("docker inspect -f '{{.Path}} {{.Mounts}}' own") == "sh []"


def _check_listen_addresses(host: LabHost) -> None:
    """690"""
    host.run("ln -s /var/run/docker.sock /run/alternative.sock")
    ours, other = "unix:///var/run/weave/weave.sock", "unix:///run/other.sock"
    for options, where, absent in (
        (f"-H {other}", other, ours),
        ("-H tcp://0.0.0.0:12345", "tcp://127.0.0.1:12345", "tcp://127.0.0.1:12375"),
        (f"-H tcp://0.0.0.0:12375 -H {ours}", "tcp://127.0.0.1:12375", other),
    ):
        host.run(
            f"weave stop-proxy; DOCKER_HOST=unix:///run/alternative.sock weave launch-proxy {options}",
            timeout=120,
        )
        assert host.run("weave config") == f"-H={where}"
        assert host.run(f"docker -H {where} run --rm busybox hostname -i").startswith("10.32.")
        assert host.sh(f"docker -H {absent} ps").status == 1
    wrong = host.sh(
        "DOCKER_HOST=tcp://127.0.0.1:12375 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=/ weave launch-proxy"
    )
    assert wrong.status == 1 and wrong.stderr.startswith("cannot connect to Docker with TLS at tcp://"), wrong
