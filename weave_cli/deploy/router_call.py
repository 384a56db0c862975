"""Calls the router's API, and explains why it does not answer.

Commands import this module even for their help, so it imports the HTTP client and the rest late.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, TypeVar

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, RouterError, WeaveError
from weave_cli.base.settings import Settings

if TYPE_CHECKING:
    from weave_cli.router_api.sync import RouterClient, RouterUnreachable

Answer = TypeVar("Answer")

#: How long a router may take to start listening on a busy host.
_START_S: Final = 5.0
_POLL_S: Final = 0.1


class RouterStopped(RouterError):
    """The router's container exists, but does not run."""

    code = Code.ROUTER_STOPPED


def call_router(call: Callable[[RouterClient], Answer], settings: Settings) -> Answer:
    """Return the result of `call`; raises RouterError with the state of the router's container.

    Waits for a router that is just starting.
    """
    from weave_cli.router_api.sync import RouterClient, RouterUnreachable

    deadline = time.monotonic() + _START_S
    while True:
        try:
            return call(RouterClient(settings.http_address))
        except RouterUnreachable as error:
            if time.monotonic() > deadline or not _is_starting(error, settings):
                raise explain_unreachable(error, settings) from error
        time.sleep(_POLL_S)


def _is_starting(problem: RouterUnreachable, settings: Settings) -> bool:
    """Whether the router runs, but does not listen yet."""
    if not isinstance(problem.__cause__, ConnectionRefusedError):
        return False
    try:
        return not is_router_down(settings)
    except DockerError:
        return False


def is_router_down(settings: Settings) -> bool:
    """Whether no router runs; False if one runs but does not answer. Call it when its API is unreachable."""
    from weave_cli.deploy.services import find_service
    from weave_cli.engine import fast_lookup

    found = find_service(settings.router_container)
    if found is None:
        try:
            found = fast_lookup.find_our_container(settings, settings.router_container)
        except DockerError as error:
            # Scripts expose the host before they start Docker.
            if isinstance(error.__cause__, (ConnectionRefusedError, FileNotFoundError)):
                return True
            raise
    return found is None or not found.is_running


@contextmanager
def explained(settings: Settings) -> Iterator[None]:
    """Say why the router does not answer."""
    from weave_cli.router_api.sync import RouterUnreachable

    try:
        yield
    except RouterUnreachable as error:
        raise explain_unreachable(error, settings) from error


def explain_unreachable(problem: RouterUnreachable, settings: Settings) -> WeaveError:
    """Find out whether the router is absent, stopped or restarting."""
    from weave_cli.deploy.service_units import ROUTER_UNIT
    from weave_cli.deploy.services import are_installed
    from weave_cli.engine import fast_lookup

    if are_installed():
        return RouterStopped(
            f"{ROUTER_UNIT} is not running, or not ready yet.",
            hint=f"See 'systemctl status {ROUTER_UNIT}'; if it was stopped, start it with 'weave launch'.",
        )
    try:
        found = fast_lookup.find_our_container(settings, settings.router_container)
    except DockerError:
        return problem
    name = f"{settings.router_container} container"
    if found is None:
        return RouterError(
            f"{name} is not present. Have you launched it?",
            hint="Start it with 'weave launch'.",
            code=Code.ROUTER_ABSENT,
        )
    if found.status == "restarting":
        return RouterError(
            f"{name} is restarting.",
            hint=f"See 'docker logs {settings.router_container}'.",
            code=Code.ROUTER_RESTARTING,
        )
    if not found.is_running:
        return RouterStopped(f"{name} is not running.", hint="Start it with 'weave launch'.")
    return problem
