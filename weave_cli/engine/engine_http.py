"""Docker's HTTP API with the standard library only.

For commands that cannot wait for the SDK's import, and for `attach`, which the SDK supports poorly.
"""

from __future__ import annotations

import http.client
import json
import select
import socket
from collections.abc import Iterator
from typing import Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.engine.transport import connect, read_head, request_headers, request_path

#: Docker takes this long for a call that involves a dead plugin.
_TIMEOUT_S: Final = 60.0
#: Switching protocols; engines that ignore the upgrade request answer OK.
_STREAMING: Final = (101, 200)
#: By address; of ssh only.
_spare: Final[dict[str, http.client.HTTPConnection]] = {}
_SSH_HINT: Final = "Check that 'ssh HOST docker version' works there, and asks for nothing."


def call(
    settings: Settings, method: str, path: str, body: object = None, *, timeout_s: float | None = _TIMEOUT_S
) -> tuple[int, Any]:
    """Return status and decoded JSON, None without a body. Raises DockerError if Docker does not answer.

    The body of an error is an object with a message. Without DOCKER_API_VERSION the engine uses its newest
    API version.
    """
    connection = _take_spare(settings) or open_connection(settings)
    try:
        assert connection.sock is not None
        connection.sock.settimeout(timeout_s)
        answer = send(connection, settings, method, path, body)
        found = _read_body(answer, method)
    except (OSError, http.client.HTTPException, ValueError) as error:
        connection.close()
        raise unreachable(settings, error) from error
    except BaseException:
        connection.close()
        raise
    if settings.endpoint.is_ssh and not answer.will_close:
        _spare[settings.docker_place] = connection
    else:
        connection.close()
    return answer.status, found


def _read_body(response: http.client.HTTPResponse, method: str) -> Any:
    """Raises ValueError for a response that is not Docker's, such as the error page of a reverse proxy."""
    data = response.read()
    try:
        body = json.loads(data)
    except ValueError:
        body = None
    status = response.status
    if status >= http.HTTPStatus.MULTIPLE_CHOICES and status != http.HTTPStatus.NOT_MODIFIED:
        is_valid = isinstance(body, dict) and "message" in body
    else:
        has_document = method == "GET" or status == http.HTTPStatus.CREATED
        is_valid = isinstance(body, dict | list) or not has_document
    if is_valid:
        return body
    text = data.decode(errors="replace").strip().partition("\n")[0][:200]
    detail = f": {text}" if text and not text.startswith("<") else ""
    raise ValueError(f"unexpected response {status} {response.reason}{detail}")


def _take_spare(settings: Settings) -> http.client.HTTPConnection | None:
    """The connection of the last call, if it is still open: ssh takes long to make one."""
    connection = _spare.pop(settings.docker_place, None)
    if connection is not None and select.select([connection.sock], [], [], 0)[0]:
        connection.close()  # nothing was asked, so this is its end
        return None
    return connection


def send(
    connection: http.client.HTTPConnection,
    settings: Settings,
    method: str,
    path: str,
    body: object = None,
) -> http.client.HTTPResponse:
    """Send a request and read the response's headers."""
    _request(connection, settings, method, path, body)
    return connection.getresponse()


def _request(
    connection: http.client.HTTPConnection,
    settings: Settings,
    method: str,
    path: str,
    body: object,
    **more: str,
) -> None:
    data = None if body is None else json.dumps(body).encode()
    headers = request_headers(settings) | more
    if data is not None:
        headers["Content-Type"] = "application/json"
    version = "" if settings.api_version is None else f"/v{settings.api_version}"
    connection.request(method, f"{request_path(settings)}{version}{path}", data, headers)


def open_stream(settings: Settings, path: str, body: object = None) -> socket.socket:
    """POST a request and return the socket, which then carries bytes both ways. Raises DockerError."""
    connection = open_connection(settings)
    opened = connection.sock
    assert opened is not None
    try:
        _request(connection, settings, "POST", path, body, Connection="Upgrade", Upgrade="tcp")
        head = read_head(opened)
        status = int(head.split(b" ", 2)[1])
        if status not in _STREAMING:
            reason = opened.recv(65536).decode(errors="replace").strip()
            raise DockerError(f"Docker refused the connection: {reason or f'status {status}'}")
    except (OSError, ValueError, IndexError) as error:
        opened.close()
        raise unreachable(settings, error) from error
    except BaseException:
        opened.close()
        raise
    return opened


def open_connection(settings: Settings) -> http.client.HTTPConnection:
    """A connection without timeout. Raises DockerError if Docker is unreachable."""
    connection = http.client.HTTPConnection("docker")
    try:
        connection.sock = connect(settings)
        connection.sock.settimeout(None)
    except (OSError, ValueError) as error:
        raise unreachable(settings, error) from error
    return connection


def unreachable(settings: Settings, problem: BaseException) -> DockerError:
    """The same message as for errors of the SDK."""
    where = settings.docker_place
    refusal = next((one for one in _causes(problem) if type(one).__module__ == "ssl"), None)
    if settings.endpoint.tls is not None and refusal is not None:
        reason = (
            getattr(refusal, "verify_message", "") or getattr(refusal, "reason", "") or find_cause(refusal)
        )
        return DockerError(
            f"cannot connect to Docker with TLS at {where}: {reason}",
            hint="Check DOCKER_TLS_VERIFY and DOCKER_CERT_PATH.",
            code=Code.DOCKER_UNREACHABLE,
        )
    return DockerError(
        f"cannot reach Docker at {where}: {find_cause(problem)}",
        hint=_SSH_HINT if settings.endpoint.is_ssh else advise(problem),
        code=Code.DOCKER_UNREACHABLE,
    )


def advise(problem: BaseException) -> str:
    text = str(problem)
    if "Permission denied" in text or "PermissionError" in text:
        return "Run weave as root, or as a user who may use Docker's socket."
    if "No such file" in text or "FileNotFoundError" in text or "Connection refused" in text:
        return "Is the Docker daemon running? Set DOCKER_HOST if it listens elsewhere."
    return "Check that 'docker version' works, and DOCKER_HOST."


def find_cause(problem: BaseException) -> str:
    """The innermost reason: the SDK wraps an OSError three times."""
    for one in _causes(problem):
        if isinstance(one, OSError) and one.strerror:
            return one.strerror
    return first_line(problem)


def _causes(problem: BaseException) -> Iterator[BaseException]:
    found: BaseException | None = problem
    while found is not None:
        yield found
        found = found.__cause__ or found.__context__


def first_line(problem: BaseException) -> str:
    return str(problem).strip().partition("\n")[0] or type(problem).__name__
