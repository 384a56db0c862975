"""Calls the router's API, and explains why it is unreachable."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, TypeVar

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import COMPONENT_LABEL
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, RouterError, WeaveError
from weave_cli.base.processes import list_processes, read_age, read_name
from weave_cli.base.settings import Settings
from weave_cli.deploy.start_advice import read_start_advice
from weave_cli.deploy.systemd.service_units import ROUTER_UNIT
from weave_cli.deploy.systemd.services import are_installed, find_service, has_just_started
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import docker_api, is_timeout
from weave_cli.engine.container_values import RESUMER, OurContainer
from weave_cli.host.system.dockerd import PROGRAM as DOCKERD
from weave_cli.router_api.sync import (
    RESPONSE_TIMEOUT_S,
    STATUS_TIMEOUT_S,
    RouterClient,
    RouterHangsError,
    RouterStartingError,
    RouterUnreachableError,
)

T = TypeVar("T")

#: How long a router may take to start on a busy host.
_START_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.1
#: Docker lists containers from memory, so only one that hangs or is still starting takes this long.
_DOCKER_TIMEOUT_S: Final = 3.0
#: How long Docker may take to start, as after a power cut.
_DOCKER_START_S: Final = 120.0


class RouterStoppedError(RouterError):
    """The router's container exists, but is not running."""

    code = Code.ROUTER_STOPPED


def call_router(
    call: Callable[[RouterClient], T], settings: Settings, timeout_s: float = RESPONSE_TIMEOUT_S
) -> T:
    """Return the result of `call`; raises RouterError with the state of the router's container.

    Waits for a router that is just starting.
    """
    with explaining_unreachable(settings):
        return _call_when_started(call, settings, timeout_s, _DOCKER_START_S)


def _call_when_started(
    call: Callable[[RouterClient], T], settings: Settings, timeout_s: float, docker_start_s: float
) -> T:
    deadline = read_steady() + _START_TIMEOUT_S
    while True:
        try:
            return call(RouterClient(settings.http_address, timeout_s=timeout_s, if_ready=True))
        except RouterUnreachableError as error:
            try:
                is_starting = read_steady() <= deadline and _wait_if_starting(error, settings, deadline)
            except DockerError as failure:
                # At boot, Docker starts its containers before it responds to any request.
                is_starting = is_timeout(failure.__cause__ or failure) and _is_docker_newer(docker_start_s)
                deadline = read_steady() + _START_TIMEOUT_S
            if not is_starting:
                raise
        time.sleep(_POLL_S)


def wait_for_router(settings: Settings, *, needs_docker: bool = True) -> None:
    """Wait for a router that is just starting, in a command that can also do without one.

    needs_docker: whether the command would then fail if Docker is still starting.
    """
    docker_start_s = _DOCKER_START_S if needs_docker else _START_TIMEOUT_S
    with suppress(WeaveError):
        _call_when_started(RouterClient.find_domain, settings, STATUS_TIMEOUT_S, docker_start_s)


def _wait_if_starting(error: RouterUnreachableError, settings: Settings, deadline: float) -> bool:
    """Return whether the router is about to respond. Raises DockerError.

    First waits for the launch of `docker start weave`.
    """
    if isinstance(error, RouterStartingError):
        return True
    if not isinstance(error.__cause__, ConnectionRefusedError):
        return False
    if (router := find_service(settings.router_container)) is None:
        resumers = {"label": f"{COMPONENT_LABEL}={RESUMER}"}
        _check_docker(settings)
        while read_steady() < deadline and lookup.list_container_rows(settings, filters=resumers):
            time.sleep(_POLL_S)
        router = lookup.find_our_container(settings, settings.router_container)
    if router is None or _has_other_port(router, settings.http_address):
        return False
    is_activating = router.is_service and router.status == "restarting" and not router.restart_count
    return is_activating or has_just_started(router)


def _check_docker(settings: Settings) -> None:
    """Raise DockerError soon if Docker hangs. Inspecting the router can be slow for a good reason."""
    with docker_api(settings, "list containers", timeout_s=_DOCKER_TIMEOUT_S) as api:
        api.containers(all=False, filters={"name": [settings.router_container]})


def _is_docker_newer(age_s: float) -> bool:
    for process in list_processes():
        with suppress(OSError):  # it has ended
            if read_name(process) == DOCKERD and read_age(process) < age_s:
                return True
    return False


def _has_other_port(router: OurContainer, http_address: str) -> bool:
    port = http_address.rpartition(":")[2]
    return any(word.startswith("--http-addr=") and not word.endswith(f":{port}") for word in router.command)


def is_router_down(settings: Settings) -> bool:
    """Return whether the router is stopped, as opposed to unresponsive. Call it if its API is unreachable."""
    router = find_service(settings.router_container)
    if router is None:
        try:
            _check_docker(settings)
            router = lookup.find_our_container(settings, settings.router_container)
        except DockerError as error:
            # Scripts expose the host before they start Docker.
            if isinstance(error.__cause__, (ConnectionRefusedError, FileNotFoundError)):
                return True
            raise
    return router is None or not router.is_running


@contextmanager
def explaining_unreachable(settings: Settings) -> Iterator[None]:
    """Replace RouterUnreachableError with an error that gives the cause."""
    try:
        yield
    except RouterUnreachableError as error:
        raise explain_unreachable(error, settings) from error


def explain_unreachable(error: RouterUnreachableError, settings: Settings) -> WeaveError:
    """Return an error that says whether the router is absent, stopped, restarting or hanging."""
    hangs = isinstance(error, RouterHangsError)
    if are_installed():
        if hangs:
            return RouterHangsError(error.message, hint=f"Restart it with 'systemctl restart {ROUTER_UNIT}'.")
        return RouterStoppedError(
            f"{ROUTER_UNIT} is not running, or not ready yet.",
            hint=f"See 'systemctl status {ROUTER_UNIT}'; if it was stopped, start it with 'weave relaunch'.",
        )
    try:
        _check_docker(settings)
        router = lookup.find_our_container(settings, settings.router_container)
    except DockerError:
        return error
    name = f"{settings.router_container} container"
    if router is None:
        return RouterError(
            f"{name} is not present. Have you launched it?",
            hint=read_start_advice(),
            code=Code.ROUTER_ABSENT,
        )
    if router.status == "restarting":
        return RouterError(
            f"{name} is restarting.",
            hint=f"See 'docker logs {settings.router_container}'.",
            code=Code.ROUTER_RESTARTING,
        )
    if not router.is_running:
        return RouterStoppedError(f"{name} is not running.", hint="Start it with 'weave relaunch'.")
    if hangs:
        return RouterHangsError(error.message, hint=f"Restart it with 'docker restart {router.name}'.")
    return error
