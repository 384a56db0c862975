"""Checks, one file per topic: each reads what it needs, and yields findings. They change nothing."""
