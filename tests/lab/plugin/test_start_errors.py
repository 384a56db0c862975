"""A daemon that refuses to start is reported with its own reason and advice, not with its log."""

from __future__ import annotations

from tests.lab.hosts import LabHost


def test_proxy_refuses_an_invalid_certificate(host: LabHost) -> None:
    host.run("echo invalid > /etc/invalid.pem")
    tls = "--tls --tlscert /etc/invalid.pem --tlskey /etc/invalid.pem"
    result = host.sh(f"weave launch -H tcp://127.0.0.1:12375 {tls}", timeout=180)
    host.run("rm /etc/invalid.pem")
    reason, advice = result.stderr.splitlines()[-2:]
    assert result.status == 1
    assert reason.startswith("weaveproxy cannot start: cannot use certificate"), result.stderr
    assert advice == "Specify a pair of PEM files with --tlscert and --tlskey."
    # The plugin was starting at the same time.
    assert host.run("docker ps -aq; docker volume ls -q; docker network ls -q -f name=weave") == ""
    assert host.run("find /etc/docker /run/docker/plugins -name 'weave*'") == ""
