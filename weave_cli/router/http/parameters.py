"""What the handlers of the HTTP API share: reading parameters, writing answers."""

from __future__ import annotations

import asyncio
import json
from typing import Any, Final

from aiohttp import web
from multidict import MultiDict, MultiMapping

from weave_cli.base.errors import RouterError

#: What a waiting call answers when we ended it ourselves: the container died, or we are leaving.
CANCELLED: Final = "cancelled"
#: Seconds for the parameters in a body to come.
_FORM_S: Final = 10.0
TRUE_WORDS: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
FALSE_WORDS: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


def text_answer(text: str, status: int = 200) -> web.Response:
    """Plain text, as everything but the JSON answers is; a peer's nickname may hold what is no text."""
    if not text:
        return web.Response(status=status)
    body = text.encode("utf-8", "replace")
    return web.Response(body=body, status=status, content_type="text/plain", charset="utf-8")


async def read_form(request: web.Request) -> MultiMapping[Any]:
    """The parameters of a call, from its query string and its form body alike (multi-valued)."""
    if not request.body_exists:
        return request.query
    try:
        async with asyncio.timeout(_FORM_S):
            form = await request.post()
    except ValueError as error:
        raise RouterError(f"unable to parse form: {error}") from error
    except TimeoutError:
        raise RouterError(f"unable to parse form: it did not come within {_FORM_S:.0f} s") from None
    joined = MultiDict(form)
    joined.extend(request.query)
    return joined


def list_values(form: MultiMapping[Any], key: str) -> list[str]:
    return [value for value in form.getall(key, []) if isinstance(value, str)]


def read_flag(form: MultiMapping[Any], key: str) -> bool:
    return form.get(key, "") in TRUE_WORDS


def cidr_text(request: web.Request) -> str:
    return f"{request.match_info['ip']}/{request.match_info['prefix']}"


def accepts_json(request: web.Request) -> bool:
    return request.headers.get("Accept", "") == "application/json"


def to_json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)
