"""The subset of Go's text/template that `weave report --format` accepts. It must match Go exactly."""
