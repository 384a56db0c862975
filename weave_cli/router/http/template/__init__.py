"""The subset of Go's text/template that `weave report --format` accepts, with exactly Go's output."""
