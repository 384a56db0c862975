"""Entry point of the recovery job: see deploy/helper/recovery_job.py."""

from __future__ import annotations

import time
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.base.lock import host_lock
from weave_cli.base.settings import read_settings
from weave_cli.cli.output.console import print_error
from weave_cli.cli.output.progress import Progress

#: The pauses between attempts.
_DELAYS_S: Final = (5, 20, 60, 180)
_DOCKER_POLL_S: Final = 10


def main() -> None:
    """Wait until the command has ended, then try a few times to finish or undo its change."""
    progress = Progress()
    delays_s = list(_DELAYS_S)
    while True:
        try:
            with host_lock(progress):
                if _attempt(progress, is_last=not delays_s):
                    return
            time.sleep(delays_s.pop(0))
        except WeaveError as error:  # Docker is unavailable, which does not count as an attempt
            print_error(error)
            time.sleep(_DOCKER_POLL_S)


def _attempt(progress: Progress, *, is_last: bool) -> bool:
    # Imported late: the job is normally removed while it waits.
    from weave_cli.engine.connection.client import open_docker
    from weave_cli.lifecycle.interrupted_changes import run_job
    from weave_cli.lifecycle.local_host import LOCAL_HOST
    from weave_cli.lifecycle.session import Session

    settings = read_settings().with_launch_variables({})
    session = Session(open_docker(settings), LOCAL_HOST, settings, progress, print_error)
    return run_job(session, is_last_attempt=is_last)


if __name__ == "__main__":
    main()
