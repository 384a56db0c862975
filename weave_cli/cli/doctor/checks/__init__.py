"""Read-only checks, one file per topic. Each yields findings."""
