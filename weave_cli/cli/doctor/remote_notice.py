"""Says on which host to run a fix."""

from __future__ import annotations

from weave_cli.base.settings import Settings
from weave_cli.cli.framework.location import find_remote_host
from weave_cli.cli.framework.output_options import get_output


def say_where_to_run(settings: Settings) -> None:
    """Only `weave` and `docker` follow DOCKER_HOST. Any other command would change the user's own machine."""
    if host := find_remote_host(settings):
        get_output().notice(f"Run these commands in a shell on {host}, where Docker runs.")
