"""Turns failed requests to Docker into errors with a cause and a remedy."""

from __future__ import annotations

import json
import ssl
from typing import Final

from docker.errors import DockerException

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.engine.connection.http_session import unwrap_error

_SSH_HINT: Final = "Check that 'ssh HOST docker version' works without prompting."


class QueryError(DockerError):
    """Docker responded to a request with an error status."""

    def __init__(self, action: str, status: int, reason: str) -> None:
        super().__init__(f"cannot {action}: {reason}")
        self.status = status
        self.reason = reason


class UnexpectedResponseError(DockerException):
    """A response is not from Docker. It may be the error page of a reverse proxy."""

    def __init__(self, body: str, status: str = "200 OK") -> None:
        text = body.strip().partition("\n")[0][:200]
        detail = f": {text}" if text and not text.startswith("<") else ""
        super().__init__(f"unexpected response {status}{detail}")


def unreachable(settings: Settings, error: BaseException) -> DockerError:
    """Return the error for an engine that gave no valid response, with its address."""
    address = settings.docker_url
    cause = unwrap_error(error)
    if settings.endpoint.tls is not None and isinstance(cause, ssl.SSLError):
        reason = getattr(cause, "verify_message", "") or getattr(cause, "reason", "") or root_cause(cause)
        return DockerError(
            f"cannot connect to Docker with TLS at {address}: {reason}",
            hint="Check DOCKER_TLS_VERIFY and DOCKER_CERT_PATH.",
            code=Code.DOCKER_UNREACHABLE,
        )
    return DockerError(
        f"cannot reach Docker at {address}: {root_cause(error)}",
        hint=_SSH_HINT if settings.endpoint.is_ssh else connection_hint(error),
        code=Code.DOCKER_UNREACHABLE,
    )


def connection_hint(error: BaseException) -> str:
    """Return the remedy for a failed connection to Docker."""
    text = str(error)
    if "Permission denied" in text or "PermissionError" in text:
        return "Run weave as root, or as a user with access to Docker's socket."
    if "No such file" in text or "FileNotFoundError" in text or "Connection refused" in text:
        return "Is the Docker daemon running? Set DOCKER_HOST if it listens elsewhere."
    return "Check that 'docker version' works and that DOCKER_HOST is correct."


def root_cause(error: BaseException) -> str:
    """Describe the original cause of an error in one line."""
    cause = unwrap_error(error)
    if isinstance(cause, json.JSONDecodeError):
        cause = UnexpectedResponseError(cause.doc)
    if isinstance(cause, OSError) and cause.strerror:
        return cause.strerror
    return str(cause).strip().partition("\n")[0] or type(cause).__name__
