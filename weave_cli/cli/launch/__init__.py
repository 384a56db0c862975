"""Commands that start, stop, reset and install the daemons."""
