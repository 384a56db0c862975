"""The SDK's client heeds neither variables nor configuration files that docker does not heed."""

from __future__ import annotations

import json
import ssl
from pathlib import Path

import pytest

from tests.fakes.router_http import serving
from weave_cli.base.settings import Settings, read_settings
from weave_cli.engine.client import open_docker
from weave_cli.engine.engine_http import call

_VERSION = (200, '{"Version": "28.5.2", "ApiVersion": "1.51"}')
_ANSWERS = {
    "GET /version": _VERSION,
    "GET /v1.51/version": _VERSION,
    "POST /v1.51/containers/create": (201, '{"Id": "c"}'),
}


def _configure(directory: Path, text: str) -> dict[str, str]:
    (directory / "config.json").write_text(text)
    return {"DOCKER_CONFIG": str(directory)}


@pytest.fixture
def company(monkeypatch: pytest.MonkeyPatch) -> None:
    """What companies set for their web proxy, which leads nowhere here."""
    for name in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.setenv(name, "/nonexistent/company.pem")
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
        monkeypatch.setenv(name.lower(), "http://127.0.0.1:9")
    for name in ("NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.usefixtures("company")
def test_proxies_and_authorities_of_a_company_have_no_effect(certificates: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
    trusted = {"DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": str(certificates)}
    for tls, variables in ((None, {}), (context, trusted)):
        with serving(_ANSWERS, tls=tls) as engine:
            settings = read_settings({"DOCKER_HOST": f"tcp://{engine.address}", **variables})
            client = open_docker(settings)
            assert client.api.api_version == "1.51"
            client.close()
            assert call(settings, "GET", "/version")[0] == 200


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
def test_any_configuration_file_of_docker_will_do(text: str, tmp_path: Path) -> None:
    with serving(_ANSWERS) as engine:
        variables = {"DOCKER_HOST": f"tcp://{engine.address}", **_configure(tmp_path, text)}
        open_docker(read_settings(variables)).close()


def test_proxies_of_the_user_do_not_get_into_our_containers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    proxies = {"default": {"httpProxy": "http://me:secret@127.0.0.1:9", "httpsProxy": "http://127.0.0.1:9"}}
    variables = _configure(tmp_path, json.dumps({"proxies": proxies}))
    monkeypatch.setenv("DOCKER_CONFIG", variables["DOCKER_CONFIG"])
    with serving(_ANSWERS) as engine:
        client = open_docker(read_settings({"DOCKER_HOST": f"tcp://{engine.address}", **variables}))
        client.api.create_container("image", environment={"WEAVE_CIDR": "none"})
        client.close()
    request, body = engine.asked[-1]
    assert request == "POST /v1.51/containers/create"
    assert json.loads(body)["Env"] == ["WEAVE_CIDR=none"]


def test_engine_below_a_path(tmp_path: Path) -> None:
    below = {f"{method} /engine{path}": answer for (method, path), answer in _split(_ANSWERS).items()}
    with serving(below) as engine:
        settings: Settings = read_settings({"DOCKER_HOST": f"tcp://{engine.address}/engine/"})
        open_docker(settings).close()
        assert call(settings, "GET", "/version")[0] == 200


def _split(answers: dict[str, tuple[int, str]]) -> dict[tuple[str, str], tuple[int, str]]:
    return {(request.split()[0], request.split()[1]): answer for request, answer in answers.items()}
