"""What the recovery job does: a plain `weave relaunch`, and then it removes itself."""

from __future__ import annotations

from weave_cli.base.errors import WeaveError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import read_settings
from weave_cli.deploy import recovery_job
from weave_cli.deploy.launch_options import COMPONENTS
from weave_cli.deploy.observation import observe_stored
from weave_cli.engine.docker_retry import wait_for_docker
from weave_cli.lifecycle.change import prepare_recovery
from weave_cli.lifecycle.executor import Session
from weave_cli.lifecycle.local_host import LOCAL_HOST


def recover_local_host(reporter: Reporter) -> None:
    settings = read_settings().with_launch_variables({})  # they would be stored as the user's
    recover(Session(wait_for_docker(settings, reporter), LOCAL_HOST, settings, reporter))


def recover(session: Session) -> None:
    """Raise WeaveError if another attempt is needed."""
    try:
        prepare_recovery(session).apply()
    except WeaveError as error:
        state = observe_stored(session.client, session.settings)
        if state.staged or not all(map(state.find_running, filter(state.config.should_run, COMPONENTS))):
            raise
        # The rollback has worked, and more attempts would only restart the daemons.
        session.reporter.notice(f"WARNING: {error.message}")
    recovery_job.remove(session.client, is_caller=True)
