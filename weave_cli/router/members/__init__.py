"""Who belongs to an encrypted mesh: host keys, invitations and revocations (docs/protocol/members.md)."""
