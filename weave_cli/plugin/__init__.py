"""The Docker network plugin: a daemon that connects Docker to the router's HTTP API."""
