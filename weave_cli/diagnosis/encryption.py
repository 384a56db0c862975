"""Describes a mesh's encryption, in the same words for all views. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.router_api.report.mesh import Router


def describe_encryption(router: Router) -> str:
    if not router["Encryption"]:
        return "not encrypted"
    return "encrypted outside trusted subnets" if router["TrustedSubnets"] else "encrypted"


def describe_old_password(router: Router) -> Iterator[tuple[str, str]]:
    """Yield the status line that shows whether the old password is still needed."""
    if (users := router.get("OldPasswordUsers")) is not None:
        names = ", ".join(user["NickName"] for user in users)
        yield "OldPassword", f"used by {names}" if users else "accepted, but no connected host uses it"
