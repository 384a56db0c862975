"""The same surroundings as those of unit tests."""

from __future__ import annotations

from tests.unit.conftest import (
    api,
    iptables_for_the_image,
    isolation_from_this_machine,
    no_docker_of_the_user,
    restored_signals,
    served_engine,
)

__all__ = [
    "api",
    "iptables_for_the_image",
    "isolation_from_this_machine",
    "no_docker_of_the_user",
    "restored_signals",
    "served_engine",
]
