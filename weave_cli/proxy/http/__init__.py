"""The proxy's HTTP server and its relay to Docker."""
