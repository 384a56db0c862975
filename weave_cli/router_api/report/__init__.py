"""Types of the router's report, and functions that interpret it."""
