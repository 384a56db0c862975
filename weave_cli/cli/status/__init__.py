"""`weave status` and `weave report`."""
