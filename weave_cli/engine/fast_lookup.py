"""Finds containers without the SDK, whose import would take longer than a simple query.

The functions match those of `lookup`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

from weave_cli.base.errors import DockerError
from weave_cli.base.names import SWARM_DRIVER
from weave_cli.base.settings import Settings
from weave_cli.engine.engine_http import call
from weave_cli.engine.facts import (
    OurContainer,
    RunningContainer,
    read_our_container,
    read_running,
    require_running,
)
from weave_cli.engine.managed_spec import ManagedPlugin, read_managed


def find_our_container(settings: Settings, name: str) -> OurContainer | None:
    return read_our_container(_find_facts(settings, name))


def find_running(settings: Settings, name_or_id: str) -> RunningContainer | None:
    return read_running(_find_facts(settings, name_or_id))


def get_running(settings: Settings, name_or_id: str) -> RunningContainer:
    return require_running(_find_facts(settings, name_or_id), name_or_id)


def list_running(settings: Settings) -> Iterator[RunningContainer]:
    for row in list_rows(settings, "/containers/json"):
        found = find_running(settings, row["Id"])
        if found is not None:
            yield found


def list_rows(settings: Settings, path: str) -> list[dict[str, Any]]:
    """Docker's rows for /containers/json or /networks."""
    rows: list[dict[str, Any]] = _checked(*call(settings, "GET", path))
    return rows


def has_image(settings: Settings, name: str) -> bool:
    status, answer = call(settings, "GET", f"/images/{quote(name, safe=':')}/json")
    return status != 404 and _checked(status, answer) is not None


def find_managed(settings: Settings) -> ManagedPlugin | None:
    status, answer = call(settings, "GET", f"/plugins/{quote(SWARM_DRIVER, safe=':')}/json")
    return None if status == 404 else read_managed(_checked(status, answer))


def _find_facts(settings: Settings, name_or_id: str) -> dict[str, Any] | None:
    if not name_or_id:
        return None  # Docker would list all containers
    status, answer = call(settings, "GET", f"/containers/{quote(name_or_id, safe='')}/json")
    if status == 404:
        return None
    facts: dict[str, Any] = _checked(status, answer)
    return facts


def _checked(status: int, answer: Any) -> Any:
    if status != 200:
        raise DockerError(f"Docker refused the query: {answer.get('message', status)}")
    return answer
