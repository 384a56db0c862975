"""The effect of each environment variable on a real host."""

from __future__ import annotations

import pytest

from tests.lab.datapath.traffic import check_traffic, find_endpoint
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused
from tests.lab.helpers.operations import start, wait_for_connections
from weave_cli import __version__


@pytest.mark.plain_hosts
def test_variables_set_names_addresses_and_limits(host: LabHost) -> None:
    host.run("docker network create -o com.docker.network.bridge.name=other --subnet 10.77.0.0/24 other")
    variables = (
        "export WEAVE_CONTAINER_NAME=w2 WEAVE_HTTP_ADDR=127.0.0.1:7784 WEAVE_STATUS_ADDR=127.0.0.1:7782"
        " WEAVE_PORT=7783 WEAVE_MTU=1300 DOCKER_BRIDGE=other"
        " DOCKER_API_VERSION=$(docker version -f '{{.Server.APIVersion}}')"
        " WEAVE_DOCKER_ARGS='--memory 300m --label a=b' A=b WEAVEPLUGIN_DOCKER_ARGS='-e A';"
    )
    options = "--host=$HOST1 --dns-ttl=10 --metrics-addr=127.0.0.1:9100"
    host.run(f"{variables} weave --local launch {options}", timeout=120)
    elsewhere = f"{variables} DOCKER_HOST=tcp://127.0.0.1:9"
    assert_refused(host.sh(f"{elsewhere} weave report"), "cannot reach Docker")
    assert '"Port": 7783' in host.run(f"{elsewhere} weave --local report")
    template = "{{.HostConfig.Memory}} {{.Config.Labels.a}} {{range .Mounts}}{{.Name}}{{end}}"
    assert host.run(f"docker inspect -f '{template}' w2") == f"{300 << 20} b w2db"
    assert "A=b" in host.run("docker inspect -f '{{.Config.Env}}' weaveplugin")
    assert host.run(f"{variables} weave dns-args") == "--dns=10.77.0.1 --dns-search=weave.local."
    assert "TTL: 10" in host.run(f"{variables} weave status")
    assert "weave_connections" in host.run("curl -s 127.0.0.1:9100/metrics")
    assert "Service: router" in host.run("curl -s 127.0.0.1:7782/status")
    assert host.run("ss -Hltn sport = :7783; ss -Hlun sport = :7784").count("\n") == 1
    host.run("docker run -d --init --name box --net=weave busybox sleep 1000")
    assert " mtu 1300 " in host.run("docker exec box ip link show ethwe0")
    assert host.sh("weave status").status == 1, "the default name refers to another instance"
    assert host.run(f"{variables} weave version").splitlines() == [
        f"weave script {__version__}",
        f"weave {__version__}",
    ]
    host.run(f"docker rm -f box; {variables} weave --local reset", timeout=60)
    assert host.run("docker ps -aq; docker volume ls -q") == ""

    refused = host.sh("WEAVE_DOCKER_ARGS=--rm weave launch")
    assert refused.status == 1
    assert refused.stderr.startswith("invalid value in WEAVE_DOCKER_ARGS: '--rm'")
    refused = host.sh("DOCKER_API_VERSION=9.99 weave launch")
    assert refused.status == 1 and "9.99" in refused.stderr
    assert host.run("docker ps -aq") == ""


@pytest.mark.night
def test_without_fast_datapath_all_frames_go_by_sleeve(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("WEAVE_NO_FASTDP=1 weave launch --proxy=false", timeout=120)
    two.run("weave launch --proxy=false $HOST1", timeout=120)
    wait_for_connections(one, 1)
    for host in two_hosts:
        start(host, "box")
    check_traffic(find_endpoint(one, "box"), find_endpoint(two, "box"), has_shortcut=False)
    for host, reason in (
        (one, "switched off on this host, by WEAVE_NO_FASTDP"),
        (two, "the peer does not offer it"),
    ):
        connections = host.run("weave status connections")
        assert " sleeve " in connections and f"vxlan={reason}" in connections
