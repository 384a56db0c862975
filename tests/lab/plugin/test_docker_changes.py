"""Docker restarts with a different bridge address, or without a bridge."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until


@pytest.mark.night
def test_weavedns_follows_dockers_bridge(spare_host: LabHost) -> None:
    host = spare_host
    host.run("weave launch", timeout=120)
    run_options = "-d --init --restart=always --net=weave $(weave dns-args)"
    host.run(f"docker run --name web {run_options} busybox sleep 1d")
    host.run(f"docker run --name before {run_options} busybox sleep 1d")
    until(lambda: resolves(host, "before", "web"), 30, "the name is registered")
    for options, address in (
        (["--bip=172.30.7.1/24"], "172.30.7.1"),
        (["--bridge=none"], "172."),
        (["--bip=172.31.7.1/24"], "172.31.7.1"),
    ):
        host.stop_engine()
        host.start_engine(*options)
        until(lambda: host.sh("weave status").status == 0, 60, f"the router is up with {options}")
        until(lambda: resolves(host, "before", "web"), 30, f"names still resolve with {options}")
        assert host.run("weave dns-args").startswith(f"--dns={address}")
        host.run(f"docker rm -f after || true; docker run --name after {run_options} busybox sleep 1d")
        until(lambda: resolves(host, "after", "web"), 30, f"new containers resolve names with {options}")
        assert host.run("docker inspect -f '{{.RestartCount}}' weave") == "0"
    host.run("docker rm -f web before after && weave reset")
    assert "WEAVE" not in host.run("iptables -t nat -S")
