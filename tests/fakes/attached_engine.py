"""Former names of `docker_engine`, for tests that have not switched yet."""

from __future__ import annotations

from typing import Any

from tests.fakes import docker_engine

FakeAttached = docker_engine.FakeContainer

_RENAMED = {
    "networks": "network_rows",
    "add_network": "add_network_row",
    "calls": "queries",
    "left_over": "stale_endpoints",
    "info_words": "info",
    "refusals": "start_errors",
}


class FakeEngine:
    def __init__(self) -> None:
        self.__dict__["state"] = docker_engine.FakeEngine()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.state, _RENAMED.get(name, name))

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self.state, _RENAMED.get(name, name), value)


class FakeDocker(docker_engine.FakeDocker):
    def __init__(self, engine: FakeEngine) -> None:
        super().__init__(engine.state)
