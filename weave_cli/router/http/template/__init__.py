"""The subset of Go's text/template that `weave report --format` accepts."""
