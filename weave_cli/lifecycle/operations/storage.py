"""Steps for what a host stores: the transaction, the configuration, its key and the daemons' state."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from weave_cli.base.constants import CONFIG_DIRECTORY, DEFAULT_RANGE, WAIT_VOLUME
from weave_cli.base.errors import StoreError
from weave_cli.deploy import own_containers, state_files, volumes
from weave_cli.deploy.config.host_config import HostConfig, write_config
from weave_cli.deploy.helper import recovery_job
from weave_cli.lifecycle import record
from weave_cli.lifecycle.session import LaunchSession, Session
from weave_cli.lifecycle.transaction import Phase, Transaction
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterClient


def begin(session: LaunchSession, transaction: Transaction) -> None:
    try:
        record.begin(replace(transaction, goal=replace(transaction.goal, config=session.config)))
    except StoreError:
        if transaction.phase is not Phase.STARTING:  # a full disk must not keep a stopped host down
            raise


def commit(_: Session) -> None:
    record.commit()


def close(session: Session) -> None:
    """End the transaction. If this process is the recovery job's container, that also ends it."""
    record.close()
    recovery_job.remove(session.client)


def store_old_config(_: Session, config: HostConfig) -> None:
    write_config(config)


def store_config(session: LaunchSession) -> None:
    write_config(session.config)


def store_range(session: LaunchSession) -> None:
    """Store the range that a router without --ipalloc-range has kept."""
    values = session.config.values("router")
    if not {"--ipalloc-range", "--ipalloc-default-subnet"}.isdisjoint(values):
        return
    with suppress(NoAllocatorError):
        subnet = str(
            RouterClient(session.config.router_settings(session.settings).http_address).default_subnet()
        )
        if subnet != DEFAULT_RANGE:
            session.reporter.notice(f"Keeping the address range {subnet}, which other hosts share.")
            session.config = session.config.with_values("router", {**values, "--ipalloc-range": subnet})
            write_config(session.config)


def redeem_token(session: LaunchSession) -> None:
    session.config = session.enrolment.redeem(session.config)


def store_key(session: LaunchSession) -> None:
    session.enrolment.store_key(session.config)


def restore_key(session: LaunchSession) -> None:
    session.enrolment.restore_key()


def confirm_membership(session: LaunchSession, *, is_new: bool) -> None:
    if is_new or session.enrolment.is_member():
        session.enrolment.confirm(session.config)


def store_secret_copy(session: LaunchSession) -> None:
    session.enrolment.finish(session.config)


def restore_volume(session: Session) -> None:
    state_files.restore_state(session.client, session.settings, session.reporter)


def report_lost_state(session: Session) -> None:
    client, settings = session.client, session.settings
    is_lost = state_files.find_state_directory(client, settings) == state_files.backup_path()
    if is_lost and not volumes.is_unreachable(client, settings.state_volume):
        session.reporter.notice(f"The router's data is missing; restoring it from {CONFIG_DIRECTORY}.")


def discard_backup(session: Session) -> None:
    state_files.discard_backup(session.client, session.settings)


def copy_volume(session: Session) -> None:
    state_files.save_state(session.client, session.settings, session.reporter)


def remove_volume(session: Session) -> None:
    state_files.remove_state_volume(session.client, session.settings)


def remove_wait_volume(session: Session) -> None:
    if volumes.is_ours(session.client, WAIT_VOLUME):
        own_containers.remove_unused_volume(session.client, WAIT_VOLUME)


def move_state(session: Session, *, to_services: bool) -> None:
    state_files.transfer_state(session.client, session.settings, to_services=to_services)
