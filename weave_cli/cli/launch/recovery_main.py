"""Entry point of the recovery job: see deploy/recovery_job.py."""

from __future__ import annotations

import time
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.base.lock import host_lock
from weave_cli.cli.output.console import print_error
from weave_cli.cli.output.progress import Progress

_FIRST_RETRY_S: Final = 5.0
_MAX_RETRY_S: Final = 300.0


def main() -> None:
    """Wait until the command has ended, then try until all daemons run."""
    delay_s = _FIRST_RETRY_S
    progress = Progress()
    while True:
        try:
            with host_lock(progress):
                # Imported late: the job is normally removed while it waits.
                from weave_cli.lifecycle.recovery import recover_local_host

                recover_local_host(progress)
                return
        except WeaveError as error:
            print_error(error)
        time.sleep(delay_s)
        delay_s = min(2 * delay_s, _MAX_RETRY_S)


if __name__ == "__main__":
    main()
