"""Request parameters and responses, shared by all routes."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from aiohttp import web
from multidict import MultiDict, MultiMapping

from weave_cli.base.errors import RouterError
from weave_cli.base.go_booleans import TRUE_VALUES
from weave_cli.base.json_values import format_compact
from weave_cli.router_api.error_reasons import ERROR_HEADER, Reason, format_error_header

_FORM_TIMEOUT_S: Final = 10.0


def text_response(text: str, status: int = 200) -> web.Response:
    """A plain-text response. Replaces characters that cannot be encoded, as in some peers' nicknames."""
    if not text:
        return web.Response(status=status)
    body = text.encode("utf-8", "replace")
    return web.Response(body=body, status=status, content_type="text/plain", charset="utf-8")


def json_response(value: Any) -> web.Response:
    """Compact JSON with a final newline, as Go routers send it."""
    return web.Response(text=format_compact(value) + "\n", content_type="application/json")


def error_response(
    text: str, status: int, reason: Reason, owner: str = "", hint: str | None = None
) -> web.Response:
    """Build an error response with the reason and the hint in a header.

    The text is for users and scripts, the header for our own clients.
    """
    response = text_response(text, status)
    response.headers[ERROR_HEADER] = format_error_header(reason, owner, hint)
    return response


async def read_form(request: web.Request) -> MultiMapping[Any]:
    """Return the parameters from both the query string and the form body."""
    if not request.body_exists:
        return request.query
    try:
        async with asyncio.timeout(_FORM_TIMEOUT_S):
            form = await request.post()
    except ValueError as error:
        raise RouterError(f"unable to parse form: {error}") from error
    except TimeoutError:
        raise RouterError(f"unable to parse form: timed out after {_FORM_TIMEOUT_S:.0f} s") from None
    parameters = MultiDict(form)
    parameters.extend(request.query)
    return parameters


def list_values(form: MultiMapping[Any], key: str) -> list[str]:
    return [value for value in form.getall(key, []) if isinstance(value, str)]


def read_flag(form: MultiMapping[Any], key: str) -> bool:
    return form.get(key, "") in TRUE_VALUES


def cidr_text(request: web.Request) -> str:
    return f"{request.match_info['ip']}/{request.match_info['prefix']}"


def accepts_json(request: web.Request) -> bool:
    return request.headers.get("Accept", "") == "application/json"
