"""The hand-written reference pages list every HTTP route and every environment variable."""

from __future__ import annotations

import re
from pathlib import Path

_ROOT = Path(__file__).parents[2]
#: Set by weave for its own containers, not by users.
_INTERNAL_VARIABLES = {"WEAVE_CONTAINER_KEY", "WEAVE_HELPER_ROOT", "WEAVE_RESTARTED"}


def _read(pattern: str) -> str:
    return "".join(path.read_text() for path in _ROOT.glob(pattern))


def test_every_route_is_documented() -> None:
    source = _read("weave_cli/router/http/*.py")
    page = _read("docs/reference/http-api.md")
    routes = {
        f"{method.upper()} {path}"
        for method, path in re.findall(r'web\.(get|put|post|delete)\("(.+?)"', source)
    }
    documented = set(re.findall(r"`((?:GET|PUT|POST|DELETE) /\S*)`", page))
    assert len(routes) > 30
    assert routes - documented == set()
    assert {route for route in documented if f'"{route.split()[1]}"' not in source} == set()


def test_every_variable_is_documented() -> None:
    names = set(re.findall(r'"((?:WEAVE|DOCKER_|ORIG_|PROXY_)[A-Z_]+)"', _read("weave_cli/base/*.py")))
    pages = _read("docs/reference/environment.md") + _read("docs/reference/compat-reference.md")
    assert len(names) > 20
    assert {name for name in names - _INTERNAL_VARIABLES if f"`{name}`" not in pages} == set()
