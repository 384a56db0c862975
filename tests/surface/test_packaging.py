"""What `make demo` and `make deb` promise, as far as it shows without running them."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from debian_package.__main__ import main
from debian_package.manual import render_manual
from tests.lab.needs import PACKAGES
from weave_cli.cli.registry import COMMANDS

ROOT = Path(__file__).parents[2]


def test_the_demo_installs_six_packages_and_no_developer_tools() -> None:
    planned = subprocess.check_output(["make", "--dry-run", "--always-make", "demo"], cwd=ROOT, text=True)
    assert planned.count("needs.py") == planned.count("needs.py demo") == 1
    assert "[dev]" not in planned
    assert len(PACKAGES["demo"]) == 6


def test_the_manual_has_every_command() -> None:
    manual = render_manual().replace("\\-", "-")
    assert [line.split()[2] for line in manual.splitlines() if line.startswith(".SS")] == list(COMMANDS)
    assert "--password-file FILE" in manual


def test_the_build_names_missing_programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SystemExit, match="install micromamba, dpkg-deb, strip first"):
        main([str(tmp_path), "--revision=1", "--maintainer=unknown"])
