"""The file that gets the placement, and the line in `.env` that makes Compose read it."""

from types import SimpleNamespace

import pytest

from tests.unit.cli.place.helpers import NEAR, cases, commit, write
from weave_cli.cli.place.compose import ProjectError
from weave_cli.cli.place.git import Git
from weave_cli.cli.place.layout import Layout, NoProjectError
from weave_cli.cli.place.sections import Sections, join

pytestmark = pytest.mark.usefixtures("directory")

_OWN = "services: {}\n"
_PLACED = join(Sections("", "shop", NEAR), head="include: []\n", tail=_OWN, nickname="near")
_COMMENT = "# 'weave place' wrote the next line.\n"
_OLD = "docker-compose.override.yml"


def read(listed=(), env_files=(), separator=":"):
    """listed: what Compose makes of COMPOSE_FILE."""
    return Layout(SimpleNamespace(env_files=env_files, read_file_list=lambda _: (listed, separator)), Git())


@cases(
    ("files", "override", "ignored"),
    {
        "compose.yaml": ({"compose.yaml": ""}, "compose.override.yaml", []),
        "docker-compose.yml": ({"docker-compose.yml": ""}, _OLD, []),
        "two main files": ({"compose.yml": "", "docker-compose.yml": ""}, "compose.override.yml", []),
        "the user's override": ({"compose.yaml": "", _OLD: _OWN}, _OLD, []),
        "a later one of the user's": (
            {"compose.yaml": "", "compose.override.yaml": _PLACED, _OLD: _OWN},
            _OLD,
            [],
        ),
        "two of the user's": (
            {"compose.yaml": "", "compose.override.yml": _OWN, _OLD: _OWN},
            "compose.override.yml",
            [_OLD],
        ),
        "an empty one that Compose prefers": (
            {"compose.yaml": "", "compose.override.yml": ""},
            "compose.override.yml",
            [],
        ),
    },
)
def test_the_override_is_the_one_that_compose_reads(files, override, ignored):
    write(files)
    layout = read()
    assert (layout.override.name, layout.list_ignored(), layout.render_env()) == (override, ignored, "")


def test_missing_files_are_refused():
    with pytest.raises(NoProjectError):
        read()
    with pytest.raises(ProjectError, match=r"global\.env does not exist"):
        read(env_files=["global.env"])


def test_a_directory_named_env_is_ignored_as_compose_does():
    write({"compose.yaml": "", ".env/pyvenv.cfg": ""})
    assert read().override.name == "compose.override.yaml"


@pytest.mark.parametrize("own", ["", "A=1\n", "A=1\r\n", "# COMPOSE_FILE=compose.yaml\n"])
def test_a_tracked_override_gets_a_file_after_it(repository, own):
    commit({"compose.yaml": "", _OLD: _OWN})
    write({".env": own})
    text = read().render_env()
    assert text == f'{own}{_COMMENT}COMPOSE_FILE="compose.yaml:{_OLD}:compose.weave.yaml"\n'
    write({".env": text, "compose.weave.yaml": _PLACED})
    layout = read()
    assert (layout.override.name, layout.own_env, layout.render_env()) == ("compose.weave.yaml", own, text)


@pytest.mark.parametrize("separator", [":", ";"])
def test_compose_file_is_extended_in_the_last_env_file(separator):
    write({"global.env": "COMPOSE_FILE=x", "own.env": "A=1"})
    layout = read(["deploy/a.yaml", "b.yaml"], ["global.env", "own.env"], separator)
    assert (layout.env.name, layout.before.name) == ("own.env", "deploy/.weave-before.yaml")
    line = f'COMPOSE_FILE="${{COMPOSE_FILE}}{separator}deploy/compose.weave.yaml"\n'
    assert layout.render_env() == f"A=1\n{_COMMENT}{line}"


@pytest.mark.parametrize("last", [_OLD, "compose.weave.yaml"])
def test_an_override_at_the_end_of_compose_file_is_used(last):
    write({".env": "COMPOSE_FILE=x", "compose.override.yml": _OWN})
    layout = read(["a.yaml", last])
    assert (layout.override.name, layout.render_env(), layout.list_ignored()) == (last, "COMPOSE_FILE=x", [])


def test_a_tracked_env_file_is_not_changed(repository):
    commit({"compose.yaml": "", _OLD: _OWN, ".env": "A=1\n"})
    with pytest.raises(ProjectError, match=f"Git tracks {_OLD}") as caught:
        read().render_env()
    assert f"COMPOSE_FILE=compose.yaml:{_OLD}:compose.weave.yaml in .env, and commit" in caught.value.hint


def test_compose_file_in_the_environment_must_list_the_override(monkeypatch):
    monkeypatch.setenv("COMPOSE_FILE", "a.yaml")
    with pytest.raises(ProjectError, match="lists no override") as caught:
        read(["a.yaml"]).render_env()
    assert "COMPOSE_FILE=a.yaml:compose.weave.yaml in the environment" in caught.value.hint
