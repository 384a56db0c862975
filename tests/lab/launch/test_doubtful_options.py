"""Options that are accepted with a warning, and commands whose DOCKER_HOST is the proxy at any address."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused
from tests.lab.helpers.remote_docker import listening


def test_launch_warns_and_commands_bypass_the_proxy(host: LabHost) -> None:
    assert_refused(host.sh('WEAVE_PASSWORD="$UNSET" weave launch'), "WEAVE_PASSWORD is set, but empty")
    host.run("ip route add 10.7.0.0/24 dev lo")
    launch = host.sh(
        "weave launch --mesh-network-name ' ' --ipalloc-default-subnet 10.0.0.0/8"
        " --dns-listen-address 127.0.0.1:5300 --dns-domain my_corp.local -H unix:///run/wp.sock",
        timeout=180,
    )
    host.run("ip route del 10.7.0.0/24")
    assert launch.status == 0, launch
    for warning in ("takes no port", "search domain", "the default subnet"):
        assert launch.stderr.count(warning) == 1, launch
    assert host.run("docker network ls -q --filter driver=weavemesh") == ""
    assert "my_corp.local" in host.sh("docker run --rm $(weave dns-args) busybox true").stderr
    assert "the mesh is open to any machine" in host.sh("weave doctor", timeout=120).stdout

    host.run("DOCKER_HOST=unix:///run/wp.sock weave relaunch -H tcp://127.0.0.1:12345", timeout=120)
    output = host.run(
        "eval $(weave env) && weave stop-proxy && weave launch-proxy -H unix:///run/wp.sock", timeout=120
    )
    assert "weave env --restore" in output
    host.run("eval $(weave env) && weave reset", timeout=120)
    remaining = host.run("docker ps -a --format '{{.Names}}'; docker volume ls -q").split()
    assert {"weave", "weaveproxy", "weaveplugin", "weavedb"}.isdisjoint(remaining)


@pytest.mark.night
def test_remote_commands_bypass_the_proxy(two_hosts: tuple[LabHost, LabHost]) -> None:
    server, client = two_hosts
    with listening(server, "-H", f"tcp://{server.ip}:2375", "--tls=false"):
        server.run("weave launch -H tcp://0.0.0.0:12345", timeout=180)
        client.run(
            "export DOCKER_HOST=tcp://$HOST1:2375; eval $(weave env)"
            " && weave relaunch --recreate proxy && weave reset",
            timeout=240,
        )
        assert "weavedb" not in server.run("docker volume ls -q")
