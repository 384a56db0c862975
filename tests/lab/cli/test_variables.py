"""The effect of each environment variable on a real host."""

from __future__ import annotations

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.operations import start, wait_for_connections
from weave_cli import __version__


def test_variables_set_names_addresses_and_limits(host: LabHost) -> None:
    host.run("docker network create -o com.docker.network.bridge.name=other --subnet 10.77.0.0/24 other")
    variables = (
        "export WEAVE_CONTAINER_NAME=w2 WEAVE_HTTP_ADDR=127.0.0.1:7784 WEAVE_STATUS_ADDR=127.0.0.1:7782"
        " WEAVE_PORT=7783 WEAVE_MTU=1300 DOCKER_BRIDGE=other DOCKER_API_VERSION=1.40"
        " WEAVE_DOCKER_ARGS='--memory 300m --label a=b' A=b WEAVEPLUGIN_DOCKER_ARGS='-e A';"
    )
    options = "--host=$HOST1 --dns-ttl=10 --metrics-addr=127.0.0.1:9100"
    host.run(f"{variables} weave launch {options}", timeout=120)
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
    host.run(f"docker rm -f box; {variables} weave reset", timeout=60)
    assert host.run("docker ps -aq; docker volume ls -q") == ""

    refused = host.sh("WEAVE_DOCKER_ARGS=--rm weave launch")
    assert refused.status == 1
    assert refused.stderr.startswith("invalid value in WEAVE_DOCKER_ARGS: '--rm'")
    refused = host.sh("DOCKER_API_VERSION=9.99 weave launch")
    assert refused.status == 1 and "9.99" in refused.stderr
    assert host.run("docker ps -aq") == ""


@pytest.mark.night
def test_without_fast_datapath_all_frames_go_by_sleeve(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("WEAVE_NO_FASTDP=1 WEAVE_NO_BRIDGED_FASTDP= weave launch", timeout=120)
    host2.run("weave launch $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    address = start(host1, "foo")
    start(host2, "bar")
    wait_for_ping(host2, "bar", address)
    # Larger than any frame, so the packets have to be cut to what the path carries.
    # Without an open stdin, the listener could end the connection before the client has sent anything.
    host1.run("docker exec -d foo sh -c 'sleep 1d | nc -l -p 5555 >/tmp/heard'")
    until(lambda: ":5555" in host1.run("docker exec foo netstat -ltn"), 20, "the server listens")
    host2.run(f"docker exec bar sh -c 'head -c 10240 /dev/zero | nc {address} 5555'", timeout=60)
    until(lambda: host1.run("docker exec foo stat -c %s /tmp/heard") == "10240", 20, "10 kB have arrived")
    assert " sleeve " in host1.run("weave status connections")
    assert "vxlan=switched off on this host, by WEAVE_NO_FASTDP" in host1.run("weave status connections")
    assert "vxlan=the peer does not offer it" in host2.run("weave status connections")
