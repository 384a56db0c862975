"""The proxy's TCP ports admit no client that Docker's own ports would refuse."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from tests.lab.hosts import LabHost
from tests.lab.proxy.certificates import MAKE_CERTIFICATES
from tests.lab.systemd import boot_with_systemd

_TLS_DIR: Final = "/etc/docker/tls"
_FILES: Final = {
    "tlscacert": f"{_TLS_DIR}/ca.pem",
    "tlscert": f"{_TLS_DIR}/server-cert.pem",
    "tlskey": f"{_TLS_DIR}/server-key.pem",
}
_SOCKET: Final = "unix:///var/run/docker.sock"
_PROXY: Final = f"docker -H tcp://127.0.0.1:12376 --tlsverify --tlscacert {_TLS_DIR}/ca.pem"
_CERTIFICATE: Final = f"--tlscert {_TLS_DIR}/client-cert.pem --tlskey {_TLS_DIR}/client-key.pem"


@contextmanager
def configured(host: LabHost, **settings: Any) -> Iterator[None]:
    """The host's engine has this daemon.json."""
    host.run("mkdir -p /etc/docker && cat >/etc/docker/daemon.json", stdin=json.dumps(settings))
    host.restart_engine()
    try:
        yield
    finally:
        host.run("rm /etc/docker/daemon.json")
        host.restart_engine()


def _check_certificate_required(host: LabHost) -> None:
    """The proxy requires a client certificate, as Docker does with only `tls` in daemon.json."""
    host.run("weave launch-proxy -H tcp://127.0.0.1:12376", timeout=120)
    assert host.run(f"{_PROXY} {_CERTIFICATE} ps -q") != ""
    anonymous = host.sh(f"{_PROXY} ps")
    assert anonymous.status == 1 and "certificate" in anonymous.stderr, anonymous
    host.run("weave stop-proxy")


def test_clients_need_a_certificate_where_docker_wants_one(host: LabHost) -> None:
    host.run(MAKE_CERTIFICATES.format(where=_TLS_DIR, ip="127.0.0.1"))
    with configured(host, tls=True, hosts=[_SOCKET], **_FILES):
        _check_certificate_required(host)
        # A change within 2 s of Docker's start counts as made before it.
        host.run("sleep 2.5 && touch /etc/docker/daemon.json")
        refused = host.sh("weave launch-proxy -H tcp://127.0.0.1:12376")
        assert refused.status == 1 and "was changed after Docker had started" in refused.stderr
    # With socket activation, systemd rather than Docker has called listen().
    boot_with_systemd(host)
    with configured(host, tls=True, **_FILES):
        _check_certificate_required(host)
    host.replace()


def test_the_proxy_is_reached_from_where_docker_is(host: LabHost) -> None:
    reached = "DOCKER_HOST=tcp://127.0.0.1:2375"
    host.stop_engine()
    host.start_engine("-H", _SOCKET, "-H", "tcp://127.0.0.1:2375")
    try:
        result = host.sh(f"{reached} weave launch-proxy", timeout=120)
        assert (result.status, result.stderr.count("-H tcp://0.0.0.0:12375")) == (0, 1), result
        assert host.run(f"{reached} weave config") == "-H=tcp://127.0.0.1:12375"
        assert host.run("docker -H tcp://127.0.0.1:12375 run --rm -e WEAVE_CIDR=none busybox hostname") != ""
        assert host.sh("docker -H tcp://$HOST1:12375 ps").status == 1
        host.run(f"{reached} weave stop-proxy; {reached} weave launch-proxy -H tcp://0.0.0.0:12375")
        assert host.run("docker -H tcp://$HOST1:12375 ps -q") != ""
        host.run("weave stop-proxy")
    finally:
        host.restart_engine()


_AUTHORIZATION_PLUGIN: Final = """
from http.server import BaseHTTPRequestHandler, HTTPServer
class Allow(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.wfile.write(b'HTTP/1.0 200 OK\\r\\n\\r\\n{"Implements": ["authz"], "Allow": true}')
HTTPServer(("127.0.0.1", 7171), Allow).serve_forever()
"""


def test_authorization_plugin_is_not_bypassed_by_default(host: LabHost) -> None:
    host.run("weave setup && cat >/tmp/plugin.py", stdin=_AUTHORIZATION_PLUGIN, timeout=120)
    host.run("python /tmp/plugin.py >/dev/null 2>&1 &")
    host.run("mkdir -p /etc/docker/plugins; echo tcp://127.0.0.1:7171 >/etc/docker/plugins/policy.spec")
    try:
        host.stop_engine()
        host.start_engine("-H", _SOCKET, "-H", "tcp://127.0.0.1:2375", "--authorization-plugin=policy")
        output = host.run("DOCKER_HOST=tcp://127.0.0.1:2375 weave launch-proxy 2>&1", timeout=120)
        assert "authorization plugin policy" in output and "-H tcp://" in output
        assert host.sh("docker -H tcp://127.0.0.1:12375 ps").status == 1
        output = host.run("weave stop-proxy; weave launch-proxy -H tcp://127.0.0.1:12375 2>&1", timeout=120)
        assert "WARNING: Docker's authorization plugin policy" in output
        assert host.run("docker -H tcp://127.0.0.1:12375 ps -q") != ""
    finally:
        host.replace()
