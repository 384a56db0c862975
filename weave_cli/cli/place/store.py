"""Gives the router this host's placement of a project."""

from __future__ import annotations

import json

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.remote import run_remotely_as_json
from weave_cli.local.router_call import call_router
from weave_cli.router_api.placements import (
    Placement,
    format_placement,
    parse_placement,
    put_placement,
    remove_placement,
)


def store_placement(settings: Settings, project: str, placement: Placement | None) -> None:
    """None removes it. Only root may change the router, so a member of the group docker uses a container."""
    if runs_remotely(Needs.SOCKETS, settings):
        text = [json.dumps(format_placement(placement))] if placement else []
        run_remotely_as_json(settings, Needs.SOCKETS, ["store-placement", "--", project, *text])
    else:
        call = put_placement(placement) if placement else remove_placement(project)
        call_router(lambda api: api.send(call), settings)


def store_text(project: str, text: str | None) -> None:
    try:
        placement = None if text is None else parse_placement(Json.parse(text))
    except JsonError as error:
        raise UsageError(f"invalid placement: {error}", hint="Use 'weave place'.") from None
    store_placement(read_settings(), project, placement)
