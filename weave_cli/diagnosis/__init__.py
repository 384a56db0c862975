"""Interprets the router's report: states, problems, and their fixes. No I/O."""
