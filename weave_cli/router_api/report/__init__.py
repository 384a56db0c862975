"""Types of the router's report, and functions that read it. The package `diagnosis` interprets it."""
