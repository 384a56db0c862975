"""A daemon that refuses to start is reported with its own reason and advice, not with its log."""

from __future__ import annotations

from tests.lab.hosts import LabHost


def test_proxy_refuses_an_invalid_certificate(host: LabHost) -> None:
    host.run("weave launch-router && echo invalid > /etc/invalid.pem", timeout=120)
    tls = "--tls --tlscert /etc/invalid.pem --tlskey /etc/invalid.pem"
    result = host.sh(f"weave launch-proxy -H tcp://127.0.0.1:12375 {tls}")
    host.run("rm /etc/invalid.pem")
    reason, advice = result.stderr.splitlines()[-2:]
    assert result.status == 1
    assert reason.startswith("weaveproxy cannot start: cannot use certificate"), result.stderr
    assert advice == "Specify a pair of PEM files with --tlscert and --tlskey."
