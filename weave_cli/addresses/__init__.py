"""The state machine of this host's container addresses. See docs/internals/docker.md."""
