"""The Compose projects of docs/guides/https.md on lab hosts."""

from __future__ import annotations

from typing import Final

from tests.lab.hosts import LabHost

PROJECT: Final = "/var/lib/project"
PASSWORD: Final = "correct horse"


def in_project(host: LabHost, command: str, directory: str = PROJECT) -> str:
    """Run a command in the directory of a Compose project, and answer prompts for a password."""
    return host.run(f"cd {directory} && {command}", timeout=240, stdin=f"{PASSWORD}\n" * 2)


def replace_in_file(host: LabHost, path: str, old: str, new: str) -> None:
    file = host.outside(path)
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))
