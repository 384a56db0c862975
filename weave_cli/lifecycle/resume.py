"""What `docker start weave` does after `weave stop`: see deploy/helper/resume_container.py."""

from __future__ import annotations

from weave_cli.base.interrupts import undone_by
from weave_cli.base.lock import host_lock
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.container_copies import ContainerCopy, find_copied_image, start_copy
from weave_cli.deploy.helper.resume_container import ACTIVE_SUFFIX, read_record
from weave_cli.deploy.own_containers import remove_container
from weave_cli.deploy.state_files import using_state
from weave_cli.engine import lookup
from weave_cli.lifecycle.change import prepare_relaunch
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.operations import daemons, host
from weave_cli.lifecycle.operations.swarm_plugin import enable_managed_plugin
from weave_cli.lifecycle.readiness import wait_for_networks
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.steps import Step


def resume(session: Session) -> None:
    """Start the stopped daemons, then remove this container, which ends this process."""
    client = session.client
    name = session.settings.router_container
    own_id = lookup.get_container_id(client, name)
    copies = [(copy, find_copied_image(client, copy)) for copy in read_record()]
    with host_lock(session.reporter):
        daemons.rename(session, name, name + ACTIVE_SUFFIX)
        with undone_by(lambda: host.restore_resumer(session)):
            if copies:
                execute(session, [Step(start_other_build, copies), Step(enable_managed_plugin)])
            else:
                wait_for_networks(session, prepare_relaunch(session, LaunchOptions()).apply())
        remove_container(client, own_id)


def start_other_build(session: Session, copies: list[tuple[ContainerCopy, str]]) -> None:
    session.host.install_failfast_spec(session.reporter)
    session.host.remove_dead_sockets()
    with using_state(session.client, session.settings, session.reporter):
        for copy, image in copies:
            start_copy(session.client, copy, image)
