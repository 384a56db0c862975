"""The API calls for invitations and revocations, which only root may make. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NotRequired, TypedDict

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.router_api import responses
from weave_cli.router_api.endpoints import Call, make_path


class InvitationData(TypedDict):
    id: str
    uses: int
    usesLeft: int
    expires: int
    """When the invitation expires, as Unix time."""
    token: str | None
    """The join token, which is present only when the invitation is created."""
    dial: str | None
    """The address that the inviter dials."""


class RevocationPlan(TypedDict):
    """The effects of revoking a host. Hosts are given by their nicknames."""

    host: str
    peer: str
    """Its peer name; empty if it has never connected, or if only a former key is revoked."""
    cutOff: list[str]
    """Hosts without a key, which run Weave Net."""
    invited: list[str]
    """The hosts that the revoked host has invited, which remain members."""
    awaited: list[str]
    """The absent hosts that must return before the revoked host's addresses are reclaimed."""
    unreached: list[str]
    """Members that cannot be notified now."""
    lockedOut: list[str]
    """Ephemeral hosts that were removed, and whose keys are revoked as well."""
    successors: NotRequired[list[str]]
    """The member that has the revoked key's peer name now."""
    isDone: bool


def check_dial_options(dial: str, uses: int, addresses: Sequence[str]) -> None:
    """Raise UsageError if other options of an invitation contradict --dial."""
    if dial and addresses:
        raise UsageError("--dial cannot be used with --address", hint="Omit one or the other.")
    if dial and uses > 1:
        raise UsageError("--dial invites one host", hint="Omit --uses, and invite each host by its address.")


def invite(*, uses: int, lifetime_s: int, addresses: Iterable[str], dial: str) -> Call[InvitationData]:
    form = [("uses", str(uses)), ("seconds", str(lifetime_s)), ("dial", dial)]
    form += (("address", text) for text in addresses)
    return Call(method="POST", path="/invitation", form=tuple(form), read=_read)


def list_invitations() -> Call[list[InvitationData]]:
    return Call(method="GET", path="/invitation", read=_read)


def remove_invitation(invitation_id: str) -> Call[None]:
    return Call(method="DELETE", path=make_path("invitation", invitation_id), read=_read)


def revoke(host: str, *, force: bool, dry_run: bool) -> Call[RevocationPlan]:
    """Revoke a host's membership. Does nothing if hosts would be cut off, unless forced."""
    form = (("host", host), ("force", str(force)), ("dry-run", str(dry_run)))
    return Call(method="POST", path="/revoke", form=form, read=_read)


def describe_unencrypted() -> RouterError:
    return RouterError(
        "this mesh is not encrypted, so it has no invitations or members",
        hint="To turn encryption on, run here: weave relaunch --encrypt\n"
        "Then run 'weave invite -q' here for each other host, and there 'weave relaunch --join TOKEN'.",
        code=Code.NOT_ENCRYPTED,
    )


def _read(response: responses.Response) -> Any:
    if response.status == 409:
        raise describe_unencrypted()
    return responses.read_json(response)
