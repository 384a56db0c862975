"""Retries steps that fail while Docker restarts, for commands that must not stop halfway."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.engine.connection.client import Docker, is_reachable, open_docker

T = TypeVar("T")

#: Total time that one command waits for Docker.
_TIMEOUT_S: Final = 20.0
_POLL_S: Final = 0.2
#: While shutting down, Docker rejects requests before it becomes unreachable, so allow a few errors.
_MAX_ERRORS: Final = 3
_RETRY_DELAY_S: Final = 0.5

_WAITING_NOTICE: Final = "Cannot connect to the Docker daemon. Waiting for it to come back."


def wait_for_docker(settings: Settings, reporter: Reporter) -> Docker:
    """Open a client as soon as Docker is reachable; raises DockerError on timeout."""
    deadline = read_steady() + _TIMEOUT_S
    is_reported = False
    while True:
        try:
            return open_docker(settings)
        except DockerError as error:
            if error.code != Code.DOCKER_UNREACHABLE or read_steady() > deadline:
                raise
        if not is_reported:
            reporter.notice(_WAITING_NOTICE, NoticeCode.DOCKER_UNAVAILABLE)
            is_reported = True
        time.sleep(_POLL_S)


class DockerRetry:
    """Runs the steps of one command under a shared timeout."""

    def __init__(self, client: Docker, reporter: Reporter, *, limit_s: float = _TIMEOUT_S) -> None:
        self._client = client
        self._reporter = reporter
        self._remaining_s = limit_s

    def run(self, step: Callable[[], T]) -> T:
        """Run a step, retrying while Docker restarts; raises DockerError if it keeps failing."""
        errors = 0
        while True:
            try:
                return step()
            except DockerError as error:
                if error.code not in (Code.DOCKER, Code.DOCKER_UNREACHABLE):
                    raise  # raised by weave, not by Docker
                if is_reachable(self._client):
                    errors += 1
                    if errors == _MAX_ERRORS:
                        raise
                    time.sleep(_RETRY_DELAY_S)
                elif not self._wait_until_reachable():
                    raise

    def _wait_until_reachable(self) -> bool:
        self._reporter.notice(_WAITING_NOTICE, NoticeCode.DOCKER_UNAVAILABLE)
        while self._remaining_s > 0:
            started = read_steady()
            if is_reachable(self._client):
                return True
            time.sleep(_POLL_S)
            # A request to a hanging Docker can take minutes.
            self._remaining_s -= read_steady() - started
        return False
