"""Finishes or undoes the open transaction, for the recovery job and before each command.

It takes no options and makes no new decisions: the transaction's phase says which way to go.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from weave_cli.base.errors import StoreError, WeaveError
from weave_cli.base.secret_files import DamagedFileError
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import COMPONENTS, LaunchOptions
from weave_cli.deploy.config.lost_options import find_config
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.helper.mount_probe import remove_lost_probes
from weave_cli.deploy.host_state import HostState
from weave_cli.deploy.observation import observe_processes
from weave_cli.lifecycle import record
from weave_cli.lifecycle.executor import execute
from weave_cli.lifecycle.finish import plan_finish
from weave_cli.lifecycle.lost_transaction import infer_transaction
from weave_cli.lifecycle.membership.enrolment import Enrolment
from weave_cli.lifecycle.observation import observe
from weave_cli.lifecycle.operations import storage
from weave_cli.lifecycle.rollback import plan_rollback
from weave_cli.lifecycle.session import LaunchSession, Session
from weave_cli.lifecycle.steps import Step
from weave_cli.lifecycle.transaction import Phase, Transaction


def find_transaction(session: Session, state: HostState) -> Transaction | None:
    """Return the change that an earlier command has left open. Changes nothing."""
    try:
        transaction = record.read()
    except DamagedFileError as error:
        session.reporter.notice(f"WARNING: {error.message}. Using the stored configuration instead.")
        return infer_transaction(session, starts_daemons=True)
    if transaction:
        return transaction
    return infer_transaction(session, starts_daemons=False) if state.staged else None


def recover(session: Session, transaction: Transaction) -> WeaveError | None:
    """Finish or undo a change that replaces daemons.

    Returns an error after which another change can follow, such as that of a daemon that does not start.
    Raises any other.
    """
    if not record.exists():  # an inferred one; the leftovers that it rests on are about to change
        with suppress(StoreError):
            record.begin(transaction)
    settings = replace(session.settings, router_container=transaction.before.router_name)
    session = replace(session, settings=settings, components=COMPONENTS)
    stored = find_config(session.client, settings)
    enrolment = Enrolment(session.client, settings, LaunchOptions(), session.reporter)
    launch = LaunchSession(**vars(session), config=stored, enrolment=enrolment)
    if transaction.phase is Phase.COMMITTED:
        goal = replace(transaction.goal, run=transaction.goal.run - stored.stopped)
        return conclude(
            launch, plan_finish(replace(transaction, goal=goal), observe(session.client, settings, stored))
        )
    before = replace(transaction.before, running=transaction.before.running - stored.stopped)
    return roll_back(launch, replace(transaction, before=before), stored)


def roll_back(session: LaunchSession, transaction: Transaction, stored: HostConfig) -> WeaveError | None:
    """Restore what ran before, and leave `stored` as the configuration. Errors are as in `recover`."""
    now = observe(session.client, session.settings, stored, session.components)
    return conclude(replace(session, config=transaction.before.config), plan_rollback(transaction, now))


def conclude(session: LaunchSession, steps: Iterable[Step]) -> WeaveError | None:
    """Run a transaction's last steps. It stays open if one of them fails."""
    remove_lost_probes(session.client)
    if error := execute(session, steps):
        record.write_failure(error.message)
        return error
    return execute(session, [Step(storage.close)])


def recover_host(session: Session) -> None:
    """Recover from an interrupted replacement of daemons, if there is one. Raises WeaveError."""
    state = observe_processes(session.client, session.settings, HostConfig(), session.components)
    transaction = find_transaction(session, state)
    if transaction and transaction.phase is not Phase.STARTING and (error := recover(session, transaction)):
        raise error


def run_job(session: Session, *, is_last_attempt: bool) -> bool:
    """Make one attempt as the recovery job, and return whether the job has ended."""
    try:
        recover_host(session)
    except WeaveError as error:
        session.on_error(error)
        record.write_failure(error.message)
        if not is_last_attempt:
            return False
    recovery_job.remove(session.client)
    return True
