"""`weave forward`: TCP connections from this machine to a container, carried by the Docker API."""
