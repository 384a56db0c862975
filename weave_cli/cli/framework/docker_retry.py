"""Repeats steps that fail because Docker restarts, for commands that must not stop half-way."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.engine.client import Docker, is_reachable, open_docker

T = TypeVar("T")

#: How long one command waits for Docker in total.
_LIMIT_S: Final = 20.0
_POLL_S: Final = 0.2
#: A Docker that shuts down refuses requests before it stops answering; fail only after this many errors.
_REFUSALS: Final = 3
_AFTER_REFUSAL_S: Final = 0.5

_AWAY: Final = "Docker does not answer. Waiting for it to come back."


def wait_for_docker(settings: Settings, reporter: Reporter) -> Docker:
    """Open a client as soon as Docker answers; raises DockerError after the limit."""
    ends_at = time.monotonic() + _LIMIT_S
    is_told = False
    while True:
        try:
            return open_docker(settings)
        except DockerError as error:
            if error.code != Code.DOCKER_UNREACHABLE or time.monotonic() > ends_at:
                raise
        if not is_told:
            reporter.notice(_AWAY, NoticeCode.DOCKER_AWAY)
            is_told = True
        time.sleep(_POLL_S)


class DockerRetry:
    """Runs the steps of one command; they share one time limit."""

    def __init__(self, client: Docker, reporter: Reporter, *, limit_s: float = _LIMIT_S) -> None:
        self._client = client
        self._reporter = reporter
        self._left_s = limit_s

    def run(self, step: Callable[[], T]) -> T:
        """Run a step, and repeat it while Docker restarts; raises DockerError if it keeps failing."""
        refusals = 0
        while True:
            try:
                return step()
            except DockerError as error:
                if error.code not in (Code.DOCKER, Code.DOCKER_UNREACHABLE):
                    raise  # one of our own errors
                if is_reachable(self._client):
                    refusals += 1
                    if refusals == _REFUSALS:
                        raise
                    time.sleep(_AFTER_REFUSAL_S)
                elif not self._wait_for_return():
                    raise

    def _wait_for_return(self) -> bool:
        self._reporter.notice(_AWAY, NoticeCode.DOCKER_AWAY)
        while self._left_s > 0:
            began = time.monotonic()
            if is_reachable(self._client):
                return True
            time.sleep(_POLL_S)
            # A request to a hanging Docker can take minutes.
            self._left_s -= time.monotonic() - began
        return False
