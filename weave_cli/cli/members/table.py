"""The text and JSON forms of `weave status members`."""

from __future__ import annotations

import sys
from typing import Any

from weave_cli.cli.output.console import format_list
from weave_cli.diagnosis.members import format_time
from weave_cli.router_api.members import describe_unencrypted
from weave_cli.router_api.report.mesh import Member
from weave_cli.router_api.report.reports import Report


def format_members(report: Report) -> str:
    """Format the members as a table on a terminal, otherwise as tab-separated fields."""
    cells = [
        (
            member["NickName"] or "-",
            "connected" if member["IsInMesh"] else "absent",
            format_time(member["Joined"]),
            member["InvitedBy"] or "-",
            member["Name"] or "-",
            member["Key"],
        )
        for member in _list_members(report)
    ]
    if sys.stdout.isatty():
        return format_list(("HOST", "STATE", "JOINED", "INVITED BY", "PEER NAME", "KEY"), cells)
    return "".join("\t".join(row) + "\n" for row in cells)


def members_as_data(report: Report) -> dict[str, Any]:
    return {
        "members": [
            {
                "name": member["Name"] or None,
                "nickname": member["NickName"],
                "key": member["Key"],
                "joined": member["Joined"],
                "invitedBy": member["InvitedBy"] or None,
                "connected": member["IsInMesh"],
            }
            for member in _list_members(report)
        ]
    }


def _list_members(report: Report) -> list[Member]:
    if not report["Router"]["Encryption"]:
        raise describe_unencrypted()
    return report["Router"].get("Members", [])
