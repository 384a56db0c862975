"""Builds the Debian package: `make deb`. docs/install.md describes the result."""
