"""What the scenarios of several subjects do to hosts, and read from them."""
