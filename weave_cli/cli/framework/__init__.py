"""What all commands share: argument parsing, common options, sessions and remote execution."""
