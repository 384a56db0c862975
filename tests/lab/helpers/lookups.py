"""DNS lookups from inside containers, through their own name server."""

from __future__ import annotations

import re

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.queries import enter


def look_up(host: LabHost, container: str, name: str, family: int = 4) -> set[str]:
    """All addresses of this family that the container gets for the name."""
    record_type = "a" if family == 4 else "aaaa"
    output = host.sh(f"{enter(host, container)} nslookup -type={record_type} {name}").stdout
    return set(re.findall(r"^Name:.*\nAddress: (\S+)", output, re.MULTILINE))


def wait_for_answer(host: LabHost, container: str, name: str, *addresses: str, family: int = 4) -> None:
    """Wait until the container gets exactly these addresses."""

    def is_answered() -> bool:
        assert look_up(host, container, name, family) == set(addresses)
        return True

    until(is_answered, 20, f"{container} on {host.name} resolves {name} to {addresses}")
