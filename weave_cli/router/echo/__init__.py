"""The endpoint that responds to `weave connectivity test` from other hosts."""
