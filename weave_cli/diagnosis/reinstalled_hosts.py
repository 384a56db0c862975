"""Advice for a member whose host may have been reinstalled at the same address. No I/O.

The new host has neither the key nor the secret, so the report cannot tell it from the member with another
password. The advice is therefore conditional. It never resets this host, which has the mesh.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from weave_cli.base.connection_failures import PASSWORD_FAILURES
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import NO_FIX, Fix, advise, decide
from weave_cli.base.host_port import split_host_port
from weave_cli.diagnosis.connections import find_refusal
from weave_cli.router_api.report.mesh import Member, Router

_UNKNOWN_NAME: Final = "OLDNAME"


def advise_on_reinstallation(address: str, router: Router, *, is_launched: bool) -> Fix:
    """Return the steps that replace the absent member at this address; NO_FIX if none can have had it.

    address: with a port if this host dials it. is_launched: a router of another mesh runs there.
    """
    host, port = split_host_port(address)
    if not (name := _name_member(host, router)):
        return NO_FIX
    fix = advise_on_replaced(f"weave revoke {name}")
    if name == _UNKNOWN_NAME:
        fix += advise(f"'weave status members' shows {name}.")
    if is_launched:
        fix += decide("This discards the new host's own mesh", "weave reset", when="Next, on that host")
    dial = f" --dial {quote_argument(host if port == str(router['Port']) else address)}" if port else ""
    result = "This prints the command for that host, to which you add its --only-networks if it had any"
    return fix + decide(result, f"weave invite{dial}", when="Last, here")


def advise_on_replaced(removal: str) -> Fix:
    """removal: the command that removes the former host."""
    return decide(
        "This removes the former host for good, with its backups",
        removal,
        when="If that host was reinstalled, here",
    )


def find_takeover_hint(router: Router, peer: str) -> str | None:
    """Return the hint for `weave rmpeer`, if the router at that peer's address has another password."""
    for absent in router.get("UnreachablePeers", ()):
        if peer in (absent["Name"], absent["NickName"]) and find_refusal(absent).code in PASSWORD_FAILURES:
            if name := _name_member(absent["Address"], router):
                return (
                    f"If that host was reinstalled, run 'weave revoke {name}' here, which also locks out its"
                    " backups. Then run 'weave reset' there, which discards its own mesh,"
                    " and invite it again."
                )
            return (
                "If it is the same host, launch it with the password of this one. If it was reinstalled,"
                " stop weave there, and repeat this command after three minutes."
            )
    return None


def _name_member(host: str, router: Router) -> str:
    """The argument of `weave revoke` for the absent member at this IP address; empty if there is none.

    It is also empty in a mesh without invitations, where a reinstalled host needs only the password.
    """
    members = router.get("Members", ())
    if not any(member["InvitedBy"] for member in members):
        return ""
    peers = (*router.get("UnreachablePeers", ()), *router.get("SilentPeers", ()))
    addresses = {peer["Name"]: peer["Address"] for peer in peers}
    absent = [member for member in members if member["Name"] and not member["IsInMesh"]]
    matches = [member for member in absent if addresses.get(member["Name"]) == host]
    if len(matches) == 1:
        return _identify(matches[0], members)
    # Hosts behind one NAT share an address, and that of a host without a share of the range is not kept.
    is_possible = matches or any(not addresses.get(member["Name"]) for member in absent)
    return _UNKNOWN_NAME if is_possible else ""


def _identify(member: Member, members: Sequence[Member]) -> str:
    nickname = member["NickName"]
    is_unique = [other["NickName"] for other in members].count(nickname) == 1
    return quote_argument(nickname) if nickname and is_unique else member["Name"]
