"""A Reporter for daemons that share code with commands."""

from __future__ import annotations

import logging

from weave_cli.base.error_codes import NoticeCode

log = logging.getLogger(__name__)


class LogReporter:
    def progress(self, text: str) -> None:
        log.debug("%s", text)

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        log.info("%s", text)
