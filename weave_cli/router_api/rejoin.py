"""The call of `weave rejoin`. No I/O."""

from __future__ import annotations

from weave_cli.base.errors import RouterError
from weave_cli.router_api import responses as answers
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.rejoin_contract import Rejoined
from weave_cli.router_api.responses import Answer


def rejoin() -> Call[Rejoined]:
    """Resolve what keeps the host out of the mesh."""
    return Call(method="POST", path="/rejoin", read=_read)


def _read(answer: Answer) -> Rejoined:
    if answer.status == 404:
        raise RouterError(
            "the running router is of an earlier version, which cannot rejoin",
            hint="'weave stop' and 'weave launch' start this one.",
        )
    text = answers.read_text(answer).strip()
    try:
        return Rejoined(text)
    except ValueError:
        raise RouterError(f"the router answered {text[:40]!r}") from None
