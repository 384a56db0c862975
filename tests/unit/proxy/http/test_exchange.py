from __future__ import annotations

import json

import pytest

from weave_cli.proxy.http.exchange import error_response, parse_target
from weave_cli.proxy.http.http1 import Headers, join_headers


@pytest.mark.parametrize(
    ("text", "path", "query"),
    [
        ("/v1.41/containers/web/start?detachKeys=a", "/containers/web/start", "detachKeys=a"),
        ("/containers/json", "/containers/json", ""),
        ("/v1.24/containers/create?name=", "/containers/create", "name="),
        ("http://docker/v1.41/info", "/info", ""),
        ("/v2/x", "/v2/x", ""),
        ("/v1.41", "/v1.41", ""),
        ("*", "*", ""),
    ],
)
def test_target_is_split(text: str, path: str, query: str) -> None:
    target = parse_target(text)

    assert (target.text, target.path, target.query) == (text, path, query)


def test_parameter_returns_the_first_value() -> None:
    target = parse_target("/x?name=a%20b&name=c&empty=")

    assert target.parameter("name") == "a b"
    assert target.parameter("empty") == ""
    assert target.parameter("absent") is None


def test_headers_keep_order_and_case_and_match_case_insensitively() -> None:
    headers = Headers((("Host", "docker"), ("X-A", "1"), ("x-a", "2")))

    assert headers.get("x-A") == "1"
    assert headers.get_all("X-a") == ["1", "2"]
    assert headers.without("X-A").lines == (("Host", "docker"),)
    assert headers.with_header("x-a", "3").lines == (("Host", "docker"), ("x-a", "3"))
    assert join_headers(headers.lines) == b"Host: docker\r\nX-A: 1\r\nx-a: 2\r\n"


def test_error_response_has_dockers_format() -> None:
    response = error_response(404, 'no "x"')

    assert response.status == 404
    assert json.loads(response.body) == {"message": 'no "x"'}
    assert response.headers.get("content-type") == "application/json"
