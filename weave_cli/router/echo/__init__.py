"""The echo responder for `weave connectivity test` on other hosts."""
