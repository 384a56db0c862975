"""Joining an encrypted mesh with a token, and the commands invite and revoke."""
