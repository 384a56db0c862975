"""Changes which daemons run on a host: launch, relaunch, stop, reset and recovery. Start at change.py."""
