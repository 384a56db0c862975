"""Describes when and how a host joined an encrypted mesh. No I/O."""

from __future__ import annotations

from datetime import UTC, datetime

from weave_cli.router_api.report.mesh import Member


def describe_joining(member: Member) -> str:
    how = f"invited by {member['InvitedBy']}" if member["InvitedBy"] else "without an invitation"
    return f"joined {format_time(member['Joined'])}, {how}"


def format_time(unix_s: int) -> str:
    """Format as in RFC 3339, in UTC."""
    return datetime.fromtimestamp(unix_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
