"""The options of a launch: how they are named, passed to the daemons, stored and recovered."""
