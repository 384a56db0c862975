from __future__ import annotations

import hashlib
import json
import os
from pathlib import Path

import pytest

from weave_cli.base.docker_endpoint import Endpoint, TlsFiles, find_config_warning, find_endpoint
from weave_cli.base.errors import UsageError

REMOTE = "tcp://10.0.0.1:2376"


def make_context(
    home: Path, name: str, host: str, *, files: tuple[str, ...] = (), skip_verify: bool = False
) -> None:
    """Write a context as `docker context create` does."""
    directory = hashlib.sha256(name.encode()).hexdigest()
    meta = home / ".docker/contexts/meta" / directory
    meta.mkdir(parents=True)
    document = {"Name": name, "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": skip_verify}}}
    (meta / "meta.json").write_text(json.dumps(document))
    tls = home / ".docker/contexts/tls" / directory / "docker"
    tls.mkdir(parents=True)
    for file in files:
        (tls / file).write_text("PEM")


def choose_context(home: Path, name: str) -> None:
    (home / ".docker").mkdir(exist_ok=True)
    (home / ".docker/config.json").write_text(json.dumps({"currentContext": name}))


def test_default_is_the_local_socket() -> None:
    assert find_endpoint({}) == Endpoint()
    assert find_endpoint({}).is_socket


@pytest.mark.parametrize(
    "arguments",
    [
        f"-H {REMOTE}",
        f"-H={REMOTE}",
        f"-H{REMOTE}",
        f"--host {REMOTE}",
        f"--host={REMOTE}",
        f"-D --host='{REMOTE}'",
    ],
)
def test_client_arguments_override_docker_host(arguments: str) -> None:
    endpoint = find_endpoint({"DOCKER_CLIENT_ARGS": arguments, "DOCKER_HOST": "tcp://10.9.9.9:1"})
    assert endpoint == Endpoint(host=REMOTE)
    assert not endpoint.is_socket


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("-H", "-H needs a value"),
        ("ps -a", "'ps'"),
        ("-H 'x", "No closing quotation"),
        ("-H x --context y", "both a host and a context"),
    ],
)
def test_invalid_client_arguments_are_rejected(arguments: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason):
        find_endpoint({"DOCKER_CLIENT_ARGS": arguments})


def test_docker_host_overrides_contexts(tmp_path: Path) -> None:
    make_context(tmp_path, "far", "tcp://10.0.0.2:2375")
    choose_context(tmp_path, "far")
    environment = {"HOME": str(tmp_path), "DOCKER_CONTEXT": "far"}
    assert find_endpoint({**environment, "DOCKER_HOST": "10.0.0.1:2376"}) == Endpoint(host=REMOTE)
    assert find_endpoint(environment) == Endpoint(host="tcp://10.0.0.2:2375")


def test_named_context_overrides_the_current_one(tmp_path: Path) -> None:
    make_context(tmp_path, "far", "tcp://10.0.0.2:2375")
    make_context(tmp_path, "near", "unix:///srv/docker.sock")
    choose_context(tmp_path, "far")
    environment = {"HOME": str(tmp_path)}
    assert find_endpoint(environment).host == "tcp://10.0.0.2:2375"
    near = find_endpoint({**environment, "DOCKER_CONTEXT": "near"})
    assert near.host == "unix:///srv/docker.sock" and near.is_socket
    assert find_endpoint({**environment, "DOCKER_CONTEXT": "default"}) == Endpoint()
    named = find_endpoint({**environment, "DOCKER_HOST": REMOTE, "DOCKER_CLIENT_ARGS": "-c near"})
    assert named.host == "unix:///srv/docker.sock"


def test_context_provides_its_certificates(tmp_path: Path) -> None:
    make_context(tmp_path, "far", REMOTE, files=("ca.pem", "cert.pem", "key.pem"))
    tls = find_endpoint({"DOCKER_CONFIG": str(tmp_path / ".docker"), "DOCKER_CONTEXT": "far"}).tls
    assert tls is not None and tls.verifies
    assert [Path(file or "").name for file in (tls.ca, tls.certificate, tls.key)] == [
        "ca.pem",
        "cert.pem",
        "key.pem",
    ]


def test_context_can_skip_verification(tmp_path: Path) -> None:
    make_context(tmp_path, "far", REMOTE, skip_verify=True)
    assert find_endpoint({"HOME": str(tmp_path), "DOCKER_CONTEXT": "far"}).tls == TlsFiles(verifies=False)


@pytest.mark.parametrize("home", ["", "/nonexistent"])
def test_unknown_context_is_reported(home: str) -> None:
    with pytest.raises(UsageError, match="Docker context 'far' not found") as caught:
        find_endpoint({"HOME": home, "DOCKER_CONTEXT": "far"})
    assert "docker context ls" in (caught.value.hint or "")


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ('{"Endpoints": {"docker": {"Host": "unix:///a",}}}', "does not allow a trailing comma"),
        ("", "it is empty"),
        pytest.param("[" * 1_000_000, "", id="nested"),
        pytest.param(" " * (17 << 20), "larger than 16 MB", id="huge"),
        ('{"Endpoints": {}}', "docker is missing"),
        ('{"Endpoints": {"docker": {"Host": 5}}}', "Host"),
        ('{"Endpoints": {"docker": null}}', "expected a JSON object"),
        (None, "Is a directory"),
    ],
)
def test_damaged_context_is_reported_with_its_file(tmp_path: Path, content: str | None, cause: str) -> None:
    make_context(tmp_path, "far", REMOTE)
    choose_context(tmp_path, "far")
    (path,) = tmp_path.rglob("meta.json")
    if content is None:
        path.unlink()
        path.mkdir()
    else:
        path.write_text(content)
    with pytest.raises(UsageError, match=f"cannot read Docker context 'far': .*{cause}") as caught:
        find_endpoint({"HOME": str(tmp_path)})
    assert f"Correct {path}, or set DOCKER_CONTEXT=default" in (caught.value.hint or "")
    assert find_endpoint({"HOME": str(tmp_path), "DOCKER_CONTEXT": "default"}) == Endpoint()


def test_huge_configuration_is_not_read(tmp_path: Path) -> None:
    choose_context(tmp_path, "far")
    os.truncate(tmp_path / ".docker/config.json", 17 << 20)
    assert find_endpoint({"HOME": str(tmp_path)}) == Endpoint()
    assert "larger than 16 MB" in (find_config_warning({"HOME": str(tmp_path)}) or "")


def test_broken_configuration_selects_no_context(tmp_path: Path) -> None:
    (tmp_path / ".docker").mkdir()
    (tmp_path / ".docker/config.json").write_text("{")
    assert find_endpoint({"HOME": str(tmp_path)}) == Endpoint()


def test_tls_uses_the_files_that_exist(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("PEM")
    environment = {"DOCKER_HOST": REMOTE, "DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": str(tmp_path)}
    assert find_endpoint(environment).tls == TlsFiles(ca=str(tmp_path / "ca.pem"))


def test_certificates_alone_do_not_switch_tls_on(tmp_path: Path) -> None:
    assert find_endpoint({"DOCKER_HOST": REMOTE, "DOCKER_CERT_PATH": str(tmp_path)}).tls is None


@pytest.mark.parametrize(
    ("variables", "host", "tls"),
    [
        # As reported by the Docker CLI 20.10.24 and 28.2.2.
        ({"DOCKER_TLS_VERIFY": "1"}, "tcp://localhost:2376", TlsFiles()),
        ({"DOCKER_TLS": "1"}, "tcp://localhost:2376", TlsFiles(verifies=False)),
        ({"DOCKER_CLIENT_ARGS": "--tlsverify=false"}, "tcp://localhost:2376", TlsFiles(verifies=False)),
        ({"DOCKER_CLIENT_ARGS": "--context default --tls"}, "tcp://localhost:2376", TlsFiles(verifies=False)),
        ({"DOCKER_CLIENT_ARGS": "--tls=false", "DOCKER_TLS": "1"}, None, None),
        ({"DOCKER_TLS_VERIFY": "1", "DOCKER_HOST": "tcp://10.0.0.1"}, "tcp://10.0.0.1:2375", TlsFiles()),
        ({"DOCKER_HOST": "tcp://"}, "tcp://localhost:2375", None),
        ({"DOCKER_HOST": "10.0.0.1:"}, "tcp://10.0.0.1:2375", None),
        ({"DOCKER_HOST": "tcp://[::1]"}, "tcp://[::1]:2375", None),
        ({"DOCKER_HOST": "tcp://[::1]:7"}, "tcp://[::1]:7", None),
    ],
)
def test_defaults_match_the_docker_cli(
    variables: dict[str, str], host: str | None, tls: TlsFiles | None
) -> None:
    assert find_endpoint(variables) == Endpoint(host=host, tls=tls)


def test_tls_by_client_arguments() -> None:
    arguments = "--tls --tlscacert=/c/ca --tlscert /c/cert --tlskey /c/key"
    endpoint = find_endpoint({"DOCKER_HOST": REMOTE, "DOCKER_CLIENT_ARGS": arguments})
    assert endpoint.tls == TlsFiles(ca="/c/ca", certificate="/c/cert", key="/c/key", verifies=False)
    unverified = find_endpoint({"DOCKER_HOST": REMOTE, "DOCKER_CLIENT_ARGS": "--tlsverify=false"})
    assert unverified.tls == TlsFiles(verifies=False)


def _headers(directory: Path, text: str, **variables: str) -> dict[str, str]:
    (directory / "config.json").write_text(text)
    return dict(find_endpoint({"DOCKER_CONFIG": str(directory), **variables}).headers)


def test_headers_are_read_from_the_configuration(tmp_path: Path) -> None:
    text = '{"HttpHeaders": {"X-User": "me", "X-Null": null, "X-Number": 1}} what follows is ignored'
    assert _headers(tmp_path, text) == {"X-User": "me"}
    assert _headers(tmp_path, text, DOCKER_HOST="tcp://10.0.0.1:2375") == {"X-User": "me"}


def test_variable_replaces_the_headers_of_the_configuration(tmp_path: Path) -> None:
    text = '{"HttpHeaders": {"X-User": "me"}}'
    assert _headers(tmp_path, text, DOCKER_CUSTOM_HEADERS='A=1,"B= x,y",A=2') == {"A": "2", "B": " x,y"}
    with pytest.raises(UsageError, match="DOCKER_CUSTOM_HEADERS"):
        _headers(tmp_path, text, DOCKER_CUSTOM_HEADERS="A")


@pytest.mark.parametrize("text", ["[1]", '{"HttpHeaders": []}', "\ufeff{}", '{"a": 1'])
def test_broken_configuration_has_no_headers(text: str, tmp_path: Path) -> None:
    assert _headers(tmp_path, text) == {}
