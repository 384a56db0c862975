"""No advice removes a working installation. tests/packaging runs the same advice with pipx and uv."""

import re
import subprocess
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[2]
_GUIDE = (_ROOT / "docs/guides/upgrades.md").read_text()


def test_nothing_advises_reinstalling_by_name():
    """pipx 1.1 uninstalls first, and only then looks for the directory that it had installed from."""
    paths = [*_ROOT.glob("*.md"), *_ROOT.glob("docs/**/*.md"), *_ROOT.glob("weave_cli/**/*.py")]
    advice = re.compile(r"pipx\s+reinstall|reinstall\s+weave-cli")
    assert [path for path in paths if advice.search(path.read_text())] == []


@pytest.mark.parametrize(("program", "kept"), [("true", {"shared", "weave-cli"}), ("false", set())])
def test_the_repair_removes_only_a_broken_installation(tmp_path, program, kept):
    environments = [tmp_path / "shared", tmp_path / "venvs/weave-cli", tmp_path / "venvs/other"]
    for environment in environments:
        environment.mkdir(parents=True)
    (line,) = re.findall(r"^.* rm -rf(?: /opt/pipx\S*)+$", _GUIDE, re.MULTILINE)
    line = line.replace("sudo ", "").replace("/opt/pipx", ".").replace("/usr/local/bin/weave", program)

    subprocess.run(["sh", "-c", line], cwd=tmp_path, check=True)

    assert {path.name for path in environments if path.exists()} == kept | {"other"}


@pytest.mark.parametrize(("reset_status", "run"), [(0, ["pipx uninstall", "docker rmi"]), (1, [])])
def test_the_uninstall_block_stops_if_the_reset_is_refused(reset_status, run):
    section = (_ROOT / "docs/guides/install.md").read_text().partition("## Uninstall\n")[2]
    programs = f"""
        weave() {{ return {reset_status}; }}
        pipx() {{ echo "pipx $1"; }}
        docker() {{ echo "docker $1"; }}
    """
    result = subprocess.run(
        ["bash"], input=programs + section.split("```")[1], capture_output=True, text=True
    )
    assert result.stdout.splitlines() == run


def test_no_command_passes_options_to_pip():
    """pipx may use uv instead of pip, which refuses them."""
    assert "--pip-args" not in _GUIDE
