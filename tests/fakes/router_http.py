"""An HTTP server on loopback that returns canned responses of the router's API and records the requests."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from weave_cli.router_api.error_reasons import ERROR_HEADER, Reason, format_error_header

#: Status and body, optionally followed by the reason and the owner for the error header.
CannedResponse = tuple[int, str] | tuple[int, str, Reason, str]


@dataclass
class CannedRouterApi:
    """`answers` maps `METHOD TARGET` to a response; anything else is a 404."""

    answers: dict[str, CannedResponse]
    asked: list[tuple[str, str]] = field(default_factory=list)
    """`METHOD TARGET` and body of each request."""
    accepts: list[str | None] = field(default_factory=list)
    address: str = ""


@contextmanager
def serving(
    answers: Mapping[str, CannedResponse], *, tls: ssl.SSLContext | None = None
) -> Iterator[CannedRouterApi]:
    """Serve the responses inside the context; the fake's `address` is `ip:port`."""
    fake = CannedRouterApi(answers=dict(answers))

    class Handler(BaseHTTPRequestHandler):
        def _respond(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0)).decode()
            request = f"{self.command} {self.path}"
            fake.asked.append((request, body))
            fake.accepts.append(self.headers.get("Accept"))
            response = fake.answers.get(request, (404, "404 page not found\n"))
            status, text = response[:2]
            self.send_response(status)
            if len(response) == 4:
                self.send_header(ERROR_HEADER, format_error_header(*response[2:]))
            self.send_header("Content-Length", str(len(text.encode())))
            self.end_headers()
            self.wfile.write(text.encode())

        do_GET = do_POST = do_PUT = do_DELETE = _respond  # noqa: N815

        def log_message(self, *_: object) -> None:
            """Log nothing: tests inspect `asked`."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if tls is not None:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    fake.address = f"127.0.0.1:{server.server_address[1]}"
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield fake
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
