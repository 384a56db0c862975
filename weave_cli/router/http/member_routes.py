"""HTTP routes for invitations and revocations. Not in Weave Net."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web
from multidict import MultiMapping

from weave_cli.base.errors import UsageError
from weave_cli.router.http.access import AccessPolicy
from weave_cli.router.http.parameters import list_values, read_flag, read_form, text_response

if TYPE_CHECKING:
    from weave_cli.router.members.subsystem import MembersSubsystem

    _Action = Callable[[MembersSubsystem, MultiMapping[Any], web.Request], object]

_MAX_DIGITS: Final = 9


def make_member_routes(members: MembersSubsystem | None, policy: AccessPolicy) -> list[web.RouteDef]:
    """Build the routes that manage invitations and revocations.

    members: None without encryption.
    """

    def route(method: str, path: str, act: _Action) -> web.RouteDef:
        async def handle(request: web.Request) -> web.Response:
            # Even with WEAVE_HTTP_CHANGES=anyone: an invitation leads to the network's secret.
            if not policy.is_root(request.transport):
                return text_response("only root may manage invitations and revoke hosts\n", status=403)
            if members is None:
                return text_response("this network is not encrypted\n", status=409)
            result = act(members, await read_form(request), request)
            return web.json_response(await result if isinstance(result, Awaitable) else result)

        return web.route(method, path, handle)

    return [
        route("POST", "/invitation", _invite),
        route("GET", "/invitation", lambda members, _form, _request: members.inviter.list_invitations()),
        route(
            "DELETE",
            "/invitation/{id}",
            lambda members, _form, request: members.inviter.remove_invitation(request.match_info["id"]),
        ),
        route("POST", "/revoke", _revoke),
    ]


async def _invite(members: MembersSubsystem, form: MultiMapping[Any], _request: web.Request) -> object:
    return await members.inviter.invite(
        uses=_read_count(form, "uses", 1),
        lifetime_s=_read_count(form, "seconds", 3600),
        addresses=list_values(form, "address"),
        dial="".join(list_values(form, "dial")[:1]),
    )


def _revoke(members: MembersSubsystem, form: MultiMapping[Any], _request: web.Request) -> object:
    host = "".join(list_values(form, "host")[:1])
    return members.revoker.revoke(host, force=read_flag(form, "force"), dry_run=read_flag(form, "dry-run"))


def _read_count(form: MultiMapping[Any], key: str, default: int) -> int:
    text = str(form.get(key, default))
    if not (text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS and int(text)):
        raise UsageError(f"{key} must be a number from 1 to {'9' * _MAX_DIGITS}")
    return int(text)
