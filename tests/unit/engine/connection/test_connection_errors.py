"""Error messages for a bad Docker address, a bad configuration, or a failing reverse proxy."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

import pytest

from tests.fakes.router_http import serving
from weave_cli.base.docker_endpoint import find_config_warning, find_endpoint
from weave_cli.base.escaping import redact_passwords
from weave_cli.cli.root import run

Capture = pytest.CaptureFixture[str]


@pytest.mark.parametrize("scheme", ["ssh://", "tcp://", "https://", "ftp://", ""])
@pytest.mark.parametrize("password", ["s3cret", "s3cret/s3cret", "s3cret@s3cret", "s3cret#[s3cret"])
@pytest.mark.parametrize("variable", ["DOCKER_HOST={}", "DOCKER_CLIENT_ARGS=-H {}"])
def test_password_in_the_address_of_docker_is_not_printed(
    scheme: str, password: str, variable: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    name, _, value = variable.format(f"{scheme}me:{password}@127.0.0.1:9").partition("=")
    monkeypatch.setenv(name, value)
    for arguments in (["status"], ["-o", "json", "setup"]):
        assert run(arguments) == 1
        printed = "".join(capsys.readouterr())
        assert "127.0.0.1:9" in printed and "s3cret" not in printed


@pytest.mark.parametrize(
    ("name", "value"),
    [("DOCKER_CLIENT_ARGS", "ssh://me:s3cret@host"), ("WEAVE_HTTP_ADDR", "http://me:s3cret@host")],
)
def test_password_in_an_invalid_value_is_not_printed(
    name: str, value: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setenv(name, value)
    assert run(["-o", "json", "status"]) == 1
    assert "://me:xxxxx@host" in json.loads(capsys.readouterr().out)["error"]["message"]


@pytest.mark.parametrize("url", ["ssh://me@host:22/run/a@b", "unix:///run/a:b@c", "tcp://[::1]:2375/a@b"])
def test_address_without_a_password_is_unchanged(url: str) -> None:
    assert redact_passwords(url) == find_endpoint({"DOCKER_HOST": url}).host == url


@pytest.mark.parametrize(
    ("status", "body", "reason"),
    [
        (502, "", "502 Bad Gateway"),
        (503, "<html>down</html>", "503 Service Unavailable"),
        (403, "denied by policy\n", "403 Forbidden: denied by policy"),
        (500, "[]", "500 Internal Server Error: []"),
        (200, "", "200 OK"),
    ],
)
def test_response_of_a_proxy_in_front_of_docker(
    status: int, body: str, reason: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    paths = ("/containers/weave/json", "/containers/weaveplugin/json")
    with serving({f"GET /v1.44{path}": (status, body) for path in paths}) as engine:
        monkeypatch.setenv("DOCKER_HOST", f"tcp://{engine.address}")
        assert run(["-o", "json", "status"]) == 1
    error = json.loads(capsys.readouterr().out)["error"]
    assert error["code"] == "docker-unreachable"
    assert error["message"] == f"cannot reach Docker at tcp://{engine.address}: unexpected response {reason}"


@pytest.mark.parametrize(
    "text", ['{"currentContext": "far"', "[]", '{"currentContext": 5}', pytest.param("[" * 9999, id="nested")]
)
def test_malformed_configuration_gets_one_warning(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    (tmp_path / "config.json").write_text(text)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    assert run(["-o", "json", "completion", "bash"]) == 0
    (notice,) = json.loads(capsys.readouterr().out)["notices"]
    assert notice.startswith("WARNING: ignoring") and f"{tmp_path}/config.json" in notice

    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:9")
    assert run(["status"]) == 1
    assert capsys.readouterr().err.count(notice) == 1


@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_configuration_that_docker_reads_selects_the_context(encoding: str, tmp_path: Path) -> None:
    meta = tmp_path / ".docker/contexts/meta" / hashlib.sha256(b"far").hexdigest()
    meta.mkdir(parents=True)
    context = {"Name": "far", "Endpoints": {"docker": {"Host": "tcp://far:2375"}}}
    (meta / "meta.json").write_text(json.dumps(context))
    text = '\r\n{"currentContext": "far", "psFormat": "é"}\r\n'
    (tmp_path / ".docker/config.json").write_bytes(text.encode(encoding))
    assert find_endpoint({"HOME": str(tmp_path)}).host == "tcp://far:2375"
    assert find_config_warning({"HOME": str(tmp_path)}) is None


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_configuration_with_a_byte_order_mark_is_ignored_as_by_docker(encoding: str, tmp_path: Path) -> None:
    (tmp_path / ".docker").mkdir(exist_ok=True)
    (tmp_path / ".docker/config.json").write_text('{"currentContext": "far"}', encoding)
    assert find_endpoint({"HOME": str(tmp_path)}).host is None
    assert "without a byte-order mark" in str(find_config_warning({"HOME": str(tmp_path)}))


@pytest.mark.parametrize("text", ["", "\n", "null", "{} trailing", '{"currentContext": null}'])
def test_no_warning_where_docker_gives_none(text: str, tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text(text)
    assert find_config_warning({"DOCKER_CONFIG": str(tmp_path)}) is None
