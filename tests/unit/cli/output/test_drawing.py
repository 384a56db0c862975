from __future__ import annotations

import sys

import pytest

from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli import root
from weave_cli.cli.output.drawing import color_states, plain

_PEERS = """\
7a:00:00:00:00:01(host1)
   -> 10.0.0.2:6783         7a:00:00:00:00:02(host2)              established
"""
_SHARES = "7a:00:00:00:00:02(host2)               524288 IPs (50.0% of total) - unreachable!\n"


def _marked(text: str, style: str) -> str:
    return f"[{style} {text}]"


def test_only_states_are_painted() -> None:
    assert color_states(_PEERS, _marked).endswith("[good established]\n")
    assert color_states(_SHARES, _marked).endswith("[bad - unreachable!]\n")


@pytest.mark.parametrize("page", [_PEERS, _SHARES, "host2\n", ""])
def test_page_without_color_is_unchanged(page: str) -> None:
    assert color_states(page, plain) == page


@pytest.fixture
def api(api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch) -> CannedRouterApi:
    api.answers["GET /status/peers"] = (200, _PEERS)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    return api


@pytest.mark.usefixtures("api")
@pytest.mark.parametrize(
    ("is_terminal", "variables", "is_colored"),
    [
        (True, {}, True),
        (False, {}, False),
        (True, {"NO_COLOR": "1"}, False),
        (True, {"TERM": "dumb"}, False),
    ],
)
def test_color_is_used_only_on_terminals_that_allow_it(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    is_terminal: bool,
    variables: dict[str, str],
    is_colored: bool,
) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    assert root.run(["status", "peers"]) == 0
    output = capsys.readouterr()
    assert ("\x1b[32mestablished\x1b[0m" in output.out) == is_colored
    assert is_colored or output.out == _PEERS
