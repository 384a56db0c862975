"""Everything that can go wrong, as seen by a person: what failed, then what to do. Knows no room above it.

A message names the value that was refused. The hint, when there is one, is the next line that the
person reads. Words that a script may match stay as the original weave script had them. Programs compare the
code: see error_codes.py.
"""

from __future__ import annotations

from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.escaping import redact_passwords

REPORT_BUG_HINT = "Please report it in the issue tracker of the repository that weave was installed from."


class WeaveError(Exception):
    """Root of all errors that we raise on purpose; carries the exit status of the command line."""

    exit_status: int = ExitStatus.FAILURE
    code: Code = Code.DEFECT

    def __init__(self, message: str, *, hint: str | None = None, code: Code | None = None) -> None:
        """code: when there is a better one than that of the class."""
        # Messages repeat what the user gave, and end up in logs and bug reports.
        self.message = redact_passwords(message)
        self.hint = hint and redact_passwords(hint)
        super().__init__(self.message)
        if code is not None:
            self.code = code


class UsageError(WeaveError):
    """The caller's words are wrong: an unknown option, a value that does not parse."""

    code = Code.USAGE


class DockerError(WeaveError):
    """Docker is absent, too old, refuses, or something of ours in it is not as it should be."""

    code = Code.DOCKER


class RouterError(WeaveError):
    """The router is absent, does not answer, or refused a call."""

    code = Code.ROUTER


class HostError(WeaveError):
    """The kernel, its network or its firewall refused a change or lacks a feature."""

    code = Code.HOST


class StoreError(WeaveError):
    """The database of the router or of the plugin cannot be read or written."""

    code = Code.STORE


class ProtocolError(WeaveError):
    """Somebody broke the mesh protocol; see the two children for whom."""

    code = Code.PROTOCOL


class LocalProtocolError(ProtocolError):
    """We were about to break the protocol: a defect of ours."""


class RemoteProtocolError(ProtocolError):
    """A peer broke the protocol; ends its connection with this text as the logged reason."""


class PasswordMismatch(RemoteProtocolError):
    """The peer does not have our password."""


def describe_error(error: BaseException) -> str:
    """The reason for a log line or a message; never empty.

    `str()` is empty for the timeouts of asyncio and for many errors of libraries, and `error or "..."` does
    not help, because every exception is true.
    """
    if text := str(error).strip():
        return text
    return "timed out" if isinstance(error, TimeoutError) else type(error).__name__
