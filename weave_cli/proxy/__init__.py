"""weaveproxy: a Docker API proxy that attaches containers to the network when they start."""
