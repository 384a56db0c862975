"""Where the proxy listens. Its TCP ports admit no client that Docker's own ports would refuse."""

from __future__ import annotations

import json
from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.proxy.certificates import MAKE_CERTIFICATES

_TLS_DIR: Final = "/etc/docker/tls"
_FILES: Final = {
    "tlscacert": f"{_TLS_DIR}/ca.pem",
    "tlscert": f"{_TLS_DIR}/server-cert.pem",
    "tlskey": f"{_TLS_DIR}/server-key.pem",
}
_PROXY: Final = f"docker -H tcp://127.0.0.1:12376 --tlsverify --tlscacert {_TLS_DIR}/ca.pem"
_CERTIFICATE: Final = f"--tlscert {_TLS_DIR}/client-cert.pem --tlskey {_TLS_DIR}/client-key.pem"


@pytest.mark.plain_hosts
def test_proxy_listens_on_the_given_addresses_and_cleans_up(host: LabHost) -> None:
    host.run(MAKE_CERTIFICATES.format(where=_TLS_DIR, ip="127.0.0.1"))
    options = " ".join(f"--{option}={path}" for option, path in _FILES.items())
    options += " --tlsverify -H tcp://127.0.0.1:12376 -H /run/other.sock -H tcp://:12377"
    try:
        check_failed_start(host, options.replace("server-key", "client-key"))
        host.run(f"weave launch-proxy {options}", timeout=120)
        assert host.run("weave config") == "-H=tcp://127.0.0.1:12376"
        addresses = "tcp://127.0.0.1:12376 tcp://0.0.0.0:12377 unix:///run/other.sock"
        assert f"Address: {addresses}\n" in host.sh("weave status").stdout
        assert host.run("stat -c '%a %U %G' /run/other.sock") == "660 root docker"
        assert host.sh("docker -H unix:///run/weave/weave.sock ps").status == 1
        check_certificate_required(host)
        # Output after the end of the input still arrives: TLS closes one direction only.
        run = f"{_PROXY} {_CERTIFICATE} run --rm -i -e WEAVE_CIDR=none busybox sh -c 'cat; sleep 1; echo on'"
        assert host.run(run, stdin="typed\n") == "typed\non"

        host.run("docker kill weaveproxy && docker start weaveproxy")
        until(lambda: host.run("docker -H unix:///run/other.sock ps -q"), 60, "it listens again")
        host.run("weave stop-proxy && ! test -e /run/other.sock")
    finally:
        host.run(f"rm -r {_TLS_DIR}")


def check_failed_start(host: LabHost, options: str) -> None:
    """The proxy's own reason and advice are reported, and the daemons that started with it are removed."""
    result = host.sh(f"weave launch {options}", timeout=180)
    reason, advice = result.stderr.splitlines()[-2:]
    assert result.status == 1 and reason.startswith("weaveproxy cannot start: cannot use certificate"), result
    assert advice == "Specify a pair of PEM files with --tlscert and --tlskey."
    assert host.run("docker ps -aq; docker volume ls -q; docker network ls -q -f name=weave") == ""
    assert host.run("find /etc/docker /run/docker/plugins -name 'weave*'") == ""


def check_certificate_required(host: LabHost) -> None:
    assert host.run(f"{_PROXY} {_CERTIFICATE} ps -q")
    anonymous = host.sh(f"{_PROXY} ps")
    assert anonymous.status == 1 and "certificate" in anonymous.stderr, anonymous
    assert host.sh("docker -H tcp://127.0.0.1:12376 ps").status == 1


# With socket activation, systemd rather than Docker has called listen().
@pytest.mark.parametrize("has_systemd", [False, pytest.param(True, marks=pytest.mark.night)])
def test_clients_need_a_certificate_where_docker_wants_one(spare_host: LabHost, has_systemd: bool) -> None:
    """Docker requires one if daemon.json has `tls` without `tlsverify`."""
    host = spare_host
    if has_systemd:
        boot_with_systemd(host)
    host.run(MAKE_CERTIFICATES.format(where=_TLS_DIR, ip="127.0.0.1"))
    hosts = {} if has_systemd else {"hosts": ["unix:///var/run/docker.sock"]}
    host.run("cat >/etc/docker/daemon.json", stdin=json.dumps({"tls": True, **hosts, **_FILES}))
    host.restart_engine()
    host.run("weave launch-proxy -H tcp://127.0.0.1:12376", timeout=120)
    check_certificate_required(host)
