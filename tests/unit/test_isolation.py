"""The isolation is in effect. tests/kernel/harness/test_unit_isolation.py tests what it prevents."""

from __future__ import annotations

import os

import pytest


@pytest.mark.parametrize("path", ["/etc/systemd", "/run/lock", "/var/lib/misc", "/proc/1/root/etc"])
def test_directories_of_the_machine_are_hidden(path: str) -> None:
    with pytest.raises(FileNotFoundError):
        os.close(os.open(path, os.O_RDONLY))
