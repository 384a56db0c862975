"""Builds the Debian package: `make deb`. docs/guides/install.md describes the result."""
