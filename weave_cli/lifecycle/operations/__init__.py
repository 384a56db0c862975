"""What the steps of a plan do to the host."""
