"""Checks that run before a change. They change nothing."""
