"""Steps for one daemon. `target` is the name of its container or unit."""

from __future__ import annotations

from weave_cli.deploy import own_containers
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.extra_options import parse_extra_options
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import Component, Daemon, make_daemon
from weave_cli.deploy.config.values import DOCKER_ARGS, Values, expand_values
from weave_cli.deploy.systemd.service_units import UNITS
from weave_cli.lifecycle.checks.daemons import describe_daemon
from weave_cli.lifecycle.operations.supervisors import Containers, Services
from weave_cli.lifecycle.session import LaunchSession, Session
from weave_cli.router_api.sync import RouterClient


def create(session: LaunchSession, name: Component, target: str, *, resumes: bool = True) -> None:
    daemon = describe_daemon(
        name, session.config, session.settings, resumes=resumes, is_service=target in UNITS.values()
    )
    _choose_supervisor(session, target).create(daemon, target)


def start(session: LaunchSession, name: Component, target: str) -> None:
    daemon = _describe(session, name)
    if name == "router":
        session.host.prepare_control_socket(daemon.http_address)
        api = RouterClient(daemon.http_address)
        session.router_switch.enter_context(
            session.host.restoring_addresses(session.client, api, session.reporter)
        )
    _choose_supervisor(session, target).start(daemon, target)


def wait(session: LaunchSession, name: Component, target: str, *, is_new: bool) -> None:
    _choose_supervisor(session, target).wait(_describe(session, name), target, is_new=is_new)
    session.router_switch.close()


def stop(session: Session, target: str) -> None:
    _choose_supervisor(session, target).stop(target)


def remove(session: Session, target: str) -> None:
    session.reporter.progress(f"stopping {target}")
    _choose_supervisor(session, target).remove(target)


def rename(session: Session, target: str, new_name: str) -> None:
    own_containers.rename_container(session.client, target, new_name)


def set_restart_policy(session: Session, target: str, policy: Values) -> None:
    own_containers.set_restart_policy(session.client, target, policy)


def find_restart_policy(config: HostConfig, name: Component) -> Values:
    variable = DOCKER_ARGS[name]
    extra = parse_extra_options(variable, config.values(name).get(variable, ""))
    return own_containers.choose_restart_policy(extra, restarts=not config.get(name, flags.NO_RESTART))


def _choose_supervisor(session: Session, target: str) -> Containers | Services:
    kind = Services if target in UNITS.values() else Containers
    return kind(session.client, session.host, session.settings, session.reporter)


def _describe(session: LaunchSession, name: Component) -> Daemon:
    """Describe an existing daemon as far as is needed to start it and to wait for it."""
    return make_daemon(name, *expand_values(session.config.values(name), session.settings))
