"""Moves router and plugin from containers to systemd services, and back, with their options and state.

Services start before Docker, so Docker finds its network driver at once. The containers are removed when the
services are ready, and restarted if the services fail.
"""

from __future__ import annotations

import io
import os
import shutil
import tarfile
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from weave_cli.attach.name_transfer import save_names
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import DockerError, HostError, RouterError
from weave_cli.base.host_files import on_host
from weave_cli.base.interrupts import undone_by, uninterruptible
from weave_cli.base.names import PASSWORD_FILE, PLUGIN_CONTAINER, PLUGIN_STATE
from weave_cli.base.password_file import read_password, read_password_file
from weave_cli.base.plan import PlannedAction
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, is_older
from weave_cli.cli.launch.local_host import LOCAL_HOST
from weave_cli.cli.launch.stop import find_component
from weave_cli.cli.launch.supervisors import SENTINEL, Containers, Services, save_password
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.launch_options import Component, Daemon, container_name, parse_daemon
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.service_units import (
    ROUTER_UNIT,
    SERVICE_PASSWORD,
    SERVICE_STATE,
    UNITS,
    has_restart_policy,
    read_command,
)
from weave_cli.deploy.specs import find_option
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker, docker_errors
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.managed_spec import SWARM_JOURNAL
from weave_cli.host.system import systemd

_COMPONENTS: Final[tuple[Component, ...]] = ("router", "plugin")
_SERVICE_ONLY_FILES: Final = (Path(SERVICE_PASSWORD).name, SENTINEL.name)
_DOCKER_UNIT: Final = "docker.service"
_USE_LAUNCH_HINT: Final = "Use 'weave launch' instead, whose containers Docker starts at boot"


def find_units(client: Docker, settings: Settings, reporter: Reporter) -> dict[str, str]:
    """Return the unit files that `install` would write, by path. Raises HostError before the first launch."""
    if services.are_installed():
        daemons = _read_units(_COMPONENTS)
    else:
        daemons = list(_read_containers(client, settings).values())
    units = Services(client, LOCAL_HOST, settings, reporter).make_units(daemons)
    return {str(systemd.UNITS / name): text for name, text in units.items()}


def install(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Replace the containers with services. If services are installed already, update and restart them."""
    services.check_not_in_container()
    systemd.check_systemd()
    _check_docker_unit(client)
    save_names(client, settings, reporter)
    if services.are_installed():
        names = (settings.router_container, PLUGIN_CONTAINER)
        containers = (lookup.find_our_container(client, name) for name in names)
        leftovers = [container for container in containers if container and container.is_ours]
        if not leftovers or _list_services(settings):
            _update(client, settings, reporter, leftovers)
            return
        # An earlier installation was interrupted before a service ran: the containers' state is newer.
        services.uninstall()
    by_container = _read_containers(client, settings)
    daemons = list(by_container.values())
    running = [container for container in by_container if container.is_running]

    def undo() -> None:
        try:
            services.uninstall()
        finally:
            for container in running:
                own_containers.start_container(client, container.id, name=container.name)

    with undone_by(undo):
        for container in reversed(running):
            reporter.progress(f"stopping {container.name}")
            own_containers.stop_container(client, container.id)
        copy_state(_ensure_state_volume(client, settings), Path(SERVICE_STATE))
        save_password(daemons[0].password)
        SENTINEL.touch()
        supervisor = Services(client, LOCAL_HOST, settings, reporter)
        supervisor.write_units(daemons)
        for container in running:
            supervisor.serve(by_container[container])
    _remove_containers(client, settings, list(by_container))


def _update(client: Docker, settings: Settings, reporter: Reporter, leftovers: list[OurContainer]) -> None:
    """Restart running services with new units; containers stay connected.

    leftovers: containers that an interrupted installation did not remove after the services took over.
    """
    daemons, running = _read_units(_COMPONENTS), _list_services(settings)
    supervisor = Services(client, LOCAL_HOST, settings, reporter)
    supervisor.write_units(daemons)
    if leftovers:
        _remove_containers(client, settings, leftovers)
    for daemon in daemons:
        if daemon.component in running:
            # Otherwise the readiness check would reach the old process.
            reporter.progress(f"stopping {UNITS[daemon.component]}")
            systemd.control("stop", UNITS[daemon.component])
        if daemon.component in running or leftovers:
            with undone_by(supervisor.make_undo(daemon.component)):
                supervisor.serve(daemon)


def uninstall(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Replace the services with containers, and remove units and state."""
    if not services.are_installed():
        reporter.notice("No weave services are installed.", NoticeCode.NOTHING_TO_DO)
        return
    daemons = [_with_resume(daemon) for daemon in _read_units(_list_services(settings), with_password=True)]
    containers = Containers(client, LOCAL_HOST, settings, reporter)
    containers.prepare(daemons)
    for daemon in daemons:
        containers.check_not_running(daemon.component)
    volume = _ensure_state_volume(client, settings)
    with uninterruptible():
        reporter.progress("stopping services")
        services.stop_all()
        copy_state(Path(SERVICE_STATE), volume)
        # Start both before waiting: the plugin can wait for the router.
        started = [(daemon, containers.start(daemon)) for daemon in daemons]
        services.uninstall()  # last, because the units hold the options
    for daemon, container_id in started:
        try:
            containers.wait(daemon, container_id)
        except DockerError as error:
            # Unlike a launch, keep the container: only it has the options now.
            name = container_name(daemon.component, settings)
            raise DockerError(
                error.message,
                hint=f"The services were removed, and Docker keeps restarting container {name}.\n"
                f"See 'docker logs {name}', then fix the cause or run 'weave stop'.",
                code=error.code,
            ) from error


def _with_resume(daemon: Daemon) -> Daemon:
    """Make a router connect to its most recent peers instead of those given at launch."""
    if daemon.component != "router" or "--resume" in daemon.arguments:
        return daemon
    return replace(daemon, arguments=(*daemon.arguments, "--resume"), peers=())


def plan_uninstall(settings: Settings) -> Iterator[PlannedAction]:
    running = _list_services(settings)
    for component in reversed(running):
        yield PlannedAction(act="stop", kind="service", name=UNITS[component])
    yield from (PlannedAction(act="remove", kind="file", name=path) for path in services.list_files())
    for component in running:
        yield PlannedAction(act="start", kind="container", name=container_name(component, settings))


def _list_services(settings: Settings) -> list[Component]:
    """Return the components whose services are running or enabled."""
    return [name for name in _COMPONENTS if services.find_service(container_name(name, settings))]


def _check_docker_unit(client: Docker) -> None:
    """Raise HostError if docker.service does not run Docker: our units could not start before it."""
    with docker_errors("read Docker's system information"):
        info: dict[str, Any] = client.api.info()
    state = systemd.read_properties(_DOCKER_UNIT, "ActiveState").get("ActiveState", "")
    if error := find_obstacle(info, state):
        raise error


def find_obstacle(info: dict[str, Any], state: str) -> HostError | None:
    """Return why services cannot be used, or None. state: the ActiveState of Docker's unit."""
    if any("rootless" in option for option in info.get("SecurityOptions") or ()):
        return HostError(
            "Docker runs rootless here, in its own network namespace",
            hint="Run Docker as root (docker.service): other hosts cannot reach that namespace.",
        )
    if state in ("active", "activating", "reloading"):
        return None
    root = str(info.get("DockerRootDir") or "")
    if root.startswith("/var/snap/"):
        return HostError(
            "Docker is a snap here, with another service name and its own view of the host's files",
            hint=f"{_USE_LAUNCH_HINT}; or install Docker as a package of your distribution.",
        )
    return HostError(
        f"{_DOCKER_UNIT} does not run this host's Docker ({_DOCKER_UNIT} is {state or 'unknown'})",
        hint=f"{_USE_LAUNCH_HINT}; or run the commands from 'weave install-service --dry-run'"
        " before Docker starts.",
    )


def _read_units(components: Iterable[Component], *, with_password: bool = False) -> list[Daemon]:
    """Read the daemons from their units. A password is empty unless `with_password` is set."""
    address = find_option(read_command(systemd.read_unit(ROUTER_UNIT) or ""), "--http-addr")
    daemons = []
    for component in components:
        if text := systemd.read_unit(UNITS[component]):
            command = read_command(text)
            daemon = parse_daemon(component, command, address, restarts=has_restart_policy(text))
            if find_option(command, "--password-file"):
                password = read_password_file(str(on_host(SERVICE_PASSWORD))) if with_password else b""
                daemon = replace(daemon, password=password)
            daemons.append(daemon)
    return daemons


def _read_containers(client: Docker, settings: Settings) -> dict[OurContainer, Daemon]:
    """Read the daemons from their containers: the router, then the plugin if there is one."""
    router = find_component(client, settings.router_container)
    if router is None:
        raise HostError(
            "weave was never launched on this host, so the services would have no options",
            hint="Run 'weave launch' with the options you want, then 'weave install-service' again.",
            code=Code.ROUTER_ABSENT,
        )
    address = find_option(router.command, "--http-addr")
    if not address:
        raise RouterError(
            f"container {router.name} was created by another version of weave ({router.version})",
            hint="Relaunch it with this version: weave setup && weave stop && weave launch --resume",
        )
    daemon = parse_daemon("router", router.command, address, restarts=router.restarts)
    if is_older(router.version or "0", "0.2") and {"--no-dns", "--dns-follows-bridge"}.isdisjoint(
        daemon.arguments
    ):
        # In 0.1.0, weaveDNS always listened on Docker's bridge.
        daemon = replace(daemon, arguments=(*daemon.arguments, "--dns-follows-bridge"))
    by_container = {router: replace(daemon, password=_read_password(client, router))}
    if plugin := find_component(client, PLUGIN_CONTAINER):
        by_container[plugin] = parse_daemon("plugin", plugin.command, address, restarts=plugin.restarts)
    return by_container


def _ensure_state_volume(client: Docker, settings: Settings) -> Path:
    return Path(own_containers.ensure_volume(client, settings.state_volume))


def _remove_containers(client: Docker, settings: Settings, containers: list[OurContainer]) -> None:
    with uninterruptible():
        for container in containers:
            own_containers.remove_container(client, container.id)
        if find_ours(client) is None:
            own_containers.remove_volume(client, settings.state_volume)
        else:  # the managed plugin of a swarm has its journal there
            clear_state(_ensure_state_volume(client, settings))


def _read_password(client: Docker, router: OurContainer) -> bytes | None:
    if not find_option(router.command, "--password-file"):
        return None
    with docker_errors(f"read the password of container {router.name}"):
        chunks, _ = client.api.get_archive(router.id, PASSWORD_FILE)
        buffer = io.BytesIO(b"".join(chunks))
    with tarfile.open(fileobj=buffer) as archive:
        file = archive.extractfile(PASSWORD_FILE.rpartition("/")[2])
        assert file is not None
        return read_password(io.BytesIO(file.read()), PASSWORD_FILE)


def copy_state(source: Path, target: Path) -> None:
    """Copy the databases of stopped daemons and sync them to disk, because the caller deletes the source."""
    target.mkdir(mode=0o700, parents=True, exist_ok=True)
    (target / PLUGIN_STATE).mkdir(exist_ok=True)
    for path in _list_state(source):
        copy = target / path.relative_to(source)
        copy.unlink(missing_ok=True)
        shutil.copy2(path, copy)
        _sync(copy)
    _sync(target / PLUGIN_STATE)
    _sync(target)


def clear_state(directory: Path) -> None:
    """Remove what `copy_state` copies."""
    for path in _list_state(directory):
        path.unlink()


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _list_state(directory: Path) -> Iterator[Path]:
    for path in sorted((*directory.iterdir(), *directory.glob(f"{PLUGIN_STATE}/*"))):
        if path.is_symlink():  # a compromised router could use it to read a file of the host
            continue
        # The managed plugin keeps running. The prefix also matches the -wal and -shm files of its journal.
        if (
            path.is_file()
            and path.name not in _SERVICE_ONLY_FILES
            and not path.name.startswith(SWARM_JOURNAL)
        ):
            yield path
