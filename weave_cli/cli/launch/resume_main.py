"""Entry point of the container that `weave stop` leaves: see deploy/helper/resume_container.py."""

from __future__ import annotations

import sys

from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import read_settings
from weave_cli.cli.output.console import print_error
from weave_cli.cli.output.progress import Progress
from weave_cli.engine.connection.client import open_docker
from weave_cli.lifecycle.local_host import LOCAL_HOST
from weave_cli.lifecycle.resume import resume
from weave_cli.lifecycle.session import Session


def main() -> int:
    settings = read_settings()
    try:
        with Progress() as progress:
            resume(Session(open_docker(settings), LOCAL_HOST, settings, progress))
    except WeaveError as error:
        print_error(error)
        return error.exit_status
    return 0


if __name__ == "__main__":
    sys.exit(main())
