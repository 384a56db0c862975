"""Options and output of the commands that start, stop, reset and install the daemons."""
