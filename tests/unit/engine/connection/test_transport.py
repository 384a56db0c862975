"""Connections to Docker over TCP, with and without TLS."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from tests.fakes.router_http import serving
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import read_settings
from weave_cli.engine.connection.client import read_info


def server_context(certificates: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
    return context


_RESPONSES = {"GET /v1.44/info": (200, '{"b": 2}'), "GET /v1.41/info": (200, '{"b": 1}')}


def test_call_over_tcp() -> None:
    with serving(_RESPONSES) as engine:
        variables = {"DOCKER_HOST": f"tcp://{engine.address}"}
        assert read_info(read_settings(variables)) == {"b": 2}
        assert read_info(read_settings({**variables, "DOCKER_API_VERSION": "1.41"})) == {"b": 1}


def test_call_over_tls_verifies_the_ca(certificates: Path, tmp_path: Path) -> None:
    with serving(_RESPONSES, tls=server_context(certificates)) as engine:
        host = f"tcp://{engine.address}"
        trusted = {"DOCKER_HOST": host, "DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": str(certificates)}
        assert read_info(read_settings(trusted))
        unverified = {"DOCKER_HOST": host, "DOCKER_CLIENT_ARGS": "--tls"}
        assert read_info(read_settings(unverified))
        untrusted = {**trusted, "DOCKER_CERT_PATH": str(tmp_path)}
        with pytest.raises(
            DockerError, match=r"cannot connect to Docker with TLS at tcp://.*self.signed"
        ) as caught:
            read_info(read_settings(untrusted))
        assert "DOCKER_CERT_PATH" in (caught.value.hint or "")


def test_plain_http_to_a_tls_engine_is_reported(certificates: Path) -> None:
    with serving(_RESPONSES, tls=server_context(certificates)) as engine:
        with pytest.raises(DockerError, match="cannot reach"):
            read_info(read_settings({"DOCKER_HOST": f"tcp://{engine.address}"}))


@pytest.mark.parametrize(
    ("host", "reason"),
    [
        ("tcp://127.0.0.1:1", "Connection refused"),
        ("/run", "an address without scheme is not supported"),
        ("npipe:////./pipe/docker", "npipe:// is not supported; use tcp://, ssh:// or unix://"),
        ("tcp://there:port", "port"),
    ],
)
def test_unreachable_engine_is_reported(host: str, reason: str) -> None:
    with pytest.raises(DockerError, match=reason) as caught:
        read_info(read_settings({"DOCKER_HOST": host}))
    assert caught.value.message.startswith(f"cannot reach Docker at {host}: ")
