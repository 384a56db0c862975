"""The errors that weave reports to users.

A message says what failed and includes the rejected value. The optional hint, shown on the next line, says
what to do. Messages that scripts may match keep the wording of Weave Net's script. Programs should compare
the code instead; see error_codes.py.
"""

from __future__ import annotations

from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.escaping import redact_passwords

#: For code that cannot read the stored configuration; see deploy/start_advice.py.
START_HINT = "'weave status' says whether weave is running, and how to start it."
REPORT_BUG_HINT = "Please report it in the issue tracker of the repository that weave was installed from."


class WeaveError(Exception):
    """Base class of all expected errors. Carries the command's exit status."""

    exit_status: int = ExitStatus.FAILURE
    code: Code = Code.BUG

    def __init__(self, message: str, *, hint: str | None = None, code: Code | None = None) -> None:
        """Create an error, with passwords redacted from its message and hint.

        `code` overrides the default code of the class.
        """
        # Messages quote user input, and end up in logs and bug reports.
        self.message = redact_passwords(message)
        redacted = hint and redact_passwords(hint)
        self.hint = hint if hint == redacted else redacted  # a `fixes.Message` must keep its type
        super().__init__(self.message)
        if code is not None:
            self.code = code


class UsageError(WeaveError):
    """Invalid input, such as an unknown option or a malformed value."""

    code = Code.USAGE


class DockerError(WeaveError):
    """Docker is unreachable, too old or rejected a request, or one of our containers is in a bad state."""

    code = Code.DOCKER


class RouterError(WeaveError):
    """The router is not running, does not respond, or rejected a request."""

    code = Code.ROUTER


class HostError(WeaveError):
    """The kernel or firewall rejected a change, or lacks a feature."""

    code = Code.HOST


class StoreError(WeaveError):
    """The router's or plugin's database cannot be read or written."""

    code = Code.STORE


class ProtocolError(WeaveError):
    """A violation of the mesh protocol, by this peer or a remote one."""

    code = Code.PROTOCOL


class LocalProtocolError(ProtocolError):
    """This peer was about to violate the protocol, which is a bug."""


class RemoteProtocolError(ProtocolError):
    """A remote peer violated the protocol. Its connection is closed, and the message is logged."""


def describe_error(error: BaseException) -> str:
    """Return a non-empty description of the error, for a log line or message.

    `str()` is empty for asyncio timeouts and many library errors, and `error or "..."` does not help, because
    every exception is truthy.
    """
    if text := str(error).strip():
        return text
    return "timed out" if isinstance(error, TimeoutError) else type(error).__name__
