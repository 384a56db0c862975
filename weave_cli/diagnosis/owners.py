"""How and when a host that owns addresses is removed. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from weave_cli.base.durations import describe_duration
from weave_cli.base.errors import RouterError
from weave_cli.base.escaping import is_plain_word
from weave_cli.router_api.report.ipam import Lease, Owner
from weave_cli.router_api.report.mesh import Member


def identify_owner(owner: Owner, owners: Iterable[Owner]) -> str:
    """The argument for `weave rmpeer`: the nickname, or the peer name if that is unsafe or ambiguous.

    Peers choose their nicknames, which may be shell code, an option, or the name of another peer.
    """
    is_shared = any(other.nickname == owner.nickname and other.name != owner.name for other in owners)
    is_safe = is_plain_word(owner.nickname) and ":" not in owner.nickname
    return owner.nickname if is_safe and not is_shared else owner.name


def format_removal(owner: Owner, owners: Iterable[Owner], members: Sequence[Member]) -> str:
    """The command that removes a host for good. `weave rmpeer` would leave a member its access."""
    argument = identify_owner(owner, owners)
    if all(member["Name"] != owner.name for member in members):
        return f"weave rmpeer {argument}"
    namesakes = {member["Name"] for member in members if member["NickName"] == argument}
    return f"weave revoke {argument if namesakes == {owner.name} else owner.name}"


def describe_removal(lease: Lease) -> str:
    """When an unreachable ephemeral host is removed."""
    if not lease["HasMajority"]:
        return "it is ephemeral, but is not removed until a majority of hosts is reachable"
    return f"it is ephemeral, and is removed in {describe_duration(max(1, lease['RemainingSeconds']))}"


def check_unambiguous(nickname: str, unreachable: Sequence[str]) -> None:
    """Raise RouterError if `weave rmpeer` would have to choose among the owners with these peer names."""
    if len(unreachable) > 1:
        raise RouterError(
            f"several unreachable hosts are named {nickname}, and some may still use their addresses:"
            f" give the peer name of the one that is gone ({' or '.join(sorted(unreachable))})"
        )
