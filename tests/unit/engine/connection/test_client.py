"""The SDK client: version checks, error messages, and the settings that it must ignore."""

from __future__ import annotations

import gc
import json
import os
import ssl
import warnings
from pathlib import Path

import pytest
import requests
from docker.errors import DockerException

from tests.fakes.docker_client import refusal
from tests.fakes.router_http import serving
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.engine.connection.client import check_engine_version, docker_errors, open_docker

_VERSION = (200, '{"Version": "28.5.2", "ApiVersion": "1.51"}')
_RESPONSES = {
    "GET /version": _VERSION,
    "GET /v1.51/version": _VERSION,
    "POST /v1.51/containers/create": (201, '{"Id": "c"}'),
}


def _configure(directory: Path, text: str) -> dict[str, str]:
    (directory / "config.json").write_text(text)
    return {"DOCKER_CONFIG": str(directory)}


@pytest.fixture
def corporate_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    """The variables of a corporate web proxy, with values that cannot work."""
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.setenv(name, "/nonexistent/company.pem")
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
        monkeypatch.setenv(name.lower(), "http://127.0.0.1:9")
    for name in ("NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.usefixtures("corporate_proxy")
def test_proxy_and_ca_variables_are_ignored(certificates: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
    trusted = {"DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": str(certificates)}
    for tls, variables in ((None, {}), (context, trusted)):
        with serving(_RESPONSES, tls=tls) as engine:
            settings = read_settings({"DOCKER_HOST": f"tcp://{engine.address}", **variables})
            client = open_docker(settings)
            assert client.api.api_version == "1.51"
            client.close()
            assert open_docker(settings).version()["Version"] == "28.5.2"


@pytest.mark.parametrize(
    "text",
    [
        '{"auths": {"registry.example": {"auth": ""}}}',
        '{"auths": {"registry.example": null}}',
        '{"auths": null, "proxies": null, "HttpHeaders": null, "credHelpers": null, "currentContext": null}',
        '{"proxies": {"default": null}}',
        '{"credsStore": "missing", "credHelpers": {"registry.example": "missing"}}',
        '\ufeff{"auths": {}}',
        '{\r\n"auths": {}\r\n}\r\n',
        "",
        "null",
        "[]",
        "{",
    ],
)
def test_any_docker_configuration_file_is_accepted(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with serving(_RESPONSES) as engine:
        variables = {"DOCKER_HOST": f"tcp://{engine.address}", **_configure(tmp_path, text)}
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        open_docker(read_settings(variables)).api.create_container("image")
    assert os.environ["DOCKER_CONFIG"] == str(tmp_path)


def test_user_proxies_are_not_passed_to_our_containers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    proxies = {"default": {"httpProxy": "http://me:secret@127.0.0.1:9", "httpsProxy": "http://127.0.0.1:9"}}
    variables = _configure(tmp_path, json.dumps({"proxies": proxies}))
    monkeypatch.setenv("DOCKER_CONFIG", variables["DOCKER_CONFIG"])
    with serving(_RESPONSES) as engine:
        client = open_docker(read_settings({"DOCKER_HOST": f"tcp://{engine.address}", **variables}))
        client.api.create_container("image", environment={"WEAVE_CIDR": "none"})
        client.close()
    request, body = engine.asked[-1]
    assert request == "POST /v1.51/containers/create"
    assert json.loads(body)["Env"] == ["WEAVE_CIDR=none"]


def test_engine_with_a_path_prefix(tmp_path: Path) -> None:
    prefixed = {request.replace(" ", " /engine"): response for request, response in _RESPONSES.items()}
    with serving(prefixed) as engine:
        settings: Settings = read_settings({"DOCKER_HOST": f"tcp://{engine.address}/engine/"})
        open_docker(settings).close()
        assert open_docker(settings).version()["Version"] == "28.5.2"


@pytest.mark.parametrize("version", ["19.03.15", "1.13.1", "20.9"])
def test_old_engine_is_refused(version: str) -> None:
    with pytest.raises(DockerError, match=version) as caught:
        check_engine_version(version)
    assert "20.10" in (caught.value.hint or "")


@pytest.mark.parametrize("version", ["20.10.24+dfsg1", "28.5.2", "dev", ""])
def test_new_and_unknown_engines_are_accepted(version: str) -> None:
    check_engine_version(version)


@pytest.mark.parametrize("address", ["tcp://:99999", "tcp://there:port", "tcp://[::1"])
def test_invalid_docker_host_is_reported(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", address)
    with pytest.raises(DockerError) as caught:
        open_docker(read_settings())
    assert caught.value.message.startswith(f"cannot reach Docker at {address}: ")
    assert "DOCKER_HOST" in (caught.value.hint or "")


def test_engine_too_old_for_the_sdk_is_reported() -> None:
    with serving({"GET /version": (200, '{"ApiVersion": "1.23"}')}) as engine:
        with pytest.raises(DockerError, match="too old") as caught:
            open_docker(read_settings({"DOCKER_HOST": f"tcp://{engine.address}"}))
    assert "20.10" in (caught.value.hint or "")


def test_unreachable_docker_is_reported_with_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
    message = hint = ""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)  # the SDK leaves the socket to the collector
        try:
            open_docker(read_settings())
        except DockerError as error:
            message, hint = error.message, error.hint or ""
        gc.collect()
    assert message == "cannot reach Docker at unix:///nonexistent/docker.sock: No such file or directory"
    assert "running" in hint


@pytest.mark.parametrize(
    ("raised", "message"),
    [
        (refusal("no space left"), "cannot act: no space left"),
        (requests.ReadTimeout(), "cannot act: Docker did not respond within 180 s"),
        (DockerException("odd\nand more"), "cannot act: odd"),
    ],
)
def test_sdk_errors_become_one_line(raised: Exception, message: str) -> None:
    with pytest.raises(DockerError) as caught, docker_errors("act"):
        raise raised
    assert caught.value.message == message
