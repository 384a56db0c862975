from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.base.docker_endpoint import find_endpoint
from weave_cli.base.errors import UsageError


def _headers(directory: Path, text: str, **variables: str) -> dict[str, str]:
    (directory / "config.json").write_text(text)
    return dict(find_endpoint({"DOCKER_CONFIG": str(directory), **variables}).headers)


def test_headers_of_the_configuration_go_with_each_request(tmp_path: Path) -> None:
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
