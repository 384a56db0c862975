"""Reports that a command did nothing, in cases that Weave Net treated as success."""

from __future__ import annotations

import sys

from weave_cli.commands.output_options import get_output
from weave_cli.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.errors import WeaveError


def report_no_effect(reason: str) -> ExitStatus:
    """An error on a terminal. Elsewhere a notice: old scripts with `set -e` rely on status 0."""
    if sys.stdout.isatty():
        get_output().fail(WeaveError(f"Error: {reason}", code=Code.NO_EFFECT))
        return ExitStatus.FAILURE
    get_output().tell(reason, NoticeCode.NOTHING_TO_DO)
    return ExitStatus.SUCCESS
