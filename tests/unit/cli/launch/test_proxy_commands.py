"""`weave env` remembers Docker's address, and not one of the proxy."""

import pytest
from click.testing import CliRunner

from weave_cli.base.constants import PROXY_SOCKET
from weave_cli.cli.launch import proxy_commands

_MOVED = "unix:///run/moved.sock"


@pytest.mark.parametrize(
    ("current", "remembered"),
    [
        (f"unix://{PROXY_SOCKET}", ""),
        (_MOVED, ""),
        ("unix:///run/engine.sock", " ORIG_DOCKER_HOST=unix:///run/engine.sock"),
    ],
)
def test_env_after_the_proxy_has_moved(monkeypatch, current, remembered):
    monkeypatch.setattr(proxy_commands, "_find_address", lambda _: _MOVED)
    result = CliRunner().invoke(proxy_commands.env, env={"DOCKER_HOST": current, "ORIG_DOCKER_HOST": ""})
    assert result.stdout == f"export DOCKER_HOST={_MOVED}{remembered}\n"
