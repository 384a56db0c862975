"""Containers of the weave image that do one job on the Docker host, and are not daemons."""
