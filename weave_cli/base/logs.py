"""Log format and log level of all daemons."""

from __future__ import annotations

import logging
import sys
import time
from typing import Final

from weave_cli.base.constants import LOG_LEVELS
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.escaping import escape_line, escape_terminal, redact_passwords

log = logging.getLogger(__name__)

LEVELS: Final = {name: logging.getLevelNamesMapping()[name.upper()] for name in LOG_LEVELS}


class _Formatter(logging.Formatter):
    """Formats log lines as Weave Net's router does: `LEVEL: 2006/01/02 15:04:05.000000 text`."""

    def format(self, record: logging.LogRecord) -> str:
        timestamp = time.strftime("%Y/%m/%d %H:%M:%S", time.localtime(record.created))
        name = "FATA" if record.levelno == logging.CRITICAL else record.levelname[:4]
        text = f"{name}: {timestamp}.{int(record.created % 1 * 1_000_000):06d} "
        text += escape_line(record.getMessage())
        if record.exc_info:
            text += "\n" + escape_terminal(self.formatException(record.exc_info))
        return redact_passwords(text)


class _MalformedHttpFilter(logging.Filter):
    """Log a malformed HTTP request as one line instead of aiohttp's traceback."""

    _source: Final = "aiohttp.http_exceptions"

    def filter(self, record: logging.LogRecord) -> bool:
        error_type, error, _ = record.exc_info or (None, None, None)
        if error_type is not None and error_type.__module__ == self._source:
            first_line = str(error).strip().partition("\n")[0]
            record.msg = "malformed HTTP request: %.200s"
            record.args = (first_line,)
            record.exc_info = None
        return True


def start_logging(level: str) -> None:
    """Send all loggers to stderr at `level`, one of LEVELS."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(_Formatter())
    logging.basicConfig(level=LEVELS[level], handlers=[handler], force=True)
    # These libraries log every request at info level, which would drown out our own lines.
    for name in ("aiohttp.access", "asyncio", "urllib3", "docker", "pyroute2"):
        logging.getLogger(name).setLevel(max(LEVELS[level], logging.WARNING))
    handler.addFilter(_MalformedHttpFilter())


class LogReporter:
    """A Reporter for daemons that share code with commands."""

    def progress(self, text: str) -> None:
        log.debug("%s", text)

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        log.info("%s", text)
