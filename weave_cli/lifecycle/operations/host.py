"""Steps for the rest of the host: images, jobs, units and the bridge."""

from __future__ import annotations

from contextlib import suppress

from weave_cli.base.errors import HostError
from weave_cli.deploy.helper import recovery_job, resume_container
from weave_cli.deploy.host_state import HostState
from weave_cli.deploy.image.builder import remove_outdated_images
from weave_cli.deploy.systemd import services
from weave_cli.lifecycle.session import LaunchSession, Session
from weave_cli.lifecycle.transaction import Snapshot
from weave_cli.router_api.sync import RouterClient


def build_image(session: Session) -> None:
    session.host.ensure_image(session.client, session.reporter)


def prune_images(session: Session) -> None:
    remove_outdated_images(session.client)


def start_recovery_job(session: Session, *, as_service: bool) -> None:
    recovery_job.start(session.client, session.settings, as_service=as_service)


def set_resumer_aside(session: Session) -> None:
    resume_container.set_aside(session.client, session.settings)


def restore_resumer(session: Session) -> None:
    resume_container.put_back(session.client, session.settings)


def remove_resumers(session: Session) -> None:
    resume_container.remove_resumers(session.client)


def restore_units(_: Session, before: Snapshot) -> None:
    services.restore_units(before.units, before.service_password)


def remove_units(session: Session) -> None:
    session.host.uninstall_services()


def hold_dns_socket(session: Session) -> None:
    session.router_switch.enter_context(session.host.serve_handover())


def allow_bridge_traffic(session: Session) -> None:
    session.host.allow_bridge_traffic(session.reporter)


def remove_dns_redirection(session: Session) -> None:
    """Remove what a failed router has left. The old one may listen on port 53, and not know that chain."""
    with suppress(HostError):  # the old router must start even without a working iptables
        session.host.remove_dns_redirection()


def restore_files(session: Session, state: HostState) -> None:
    has_plugin = state.find_running("plugin") is not None
    http_address = state.config.router_settings(session.settings).http_address
    session.host.restore_files(has_plugin, http_address, session.reporter)
    failed = set(session.host.list_missing_files(has_plugin))
    for path in state.missing_files:
        if path not in failed:
            session.reporter.notice(f"Wrote file {path}.")


def update_boot_guard(session: LaunchSession) -> None:
    api = RouterClient(session.config.router_settings(session.settings).http_address)
    session.host.update_boot_guard(api, session.reporter)


def remove_bridge(session: Session, *, keeps_existing: bool = False) -> None:
    if not (keeps_existing and session.host.has_bridge()):
        session.host.remove_network_setup(session.client, session.reporter)
