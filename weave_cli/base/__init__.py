"""Errors, settings, constants and logging. Imports nothing else from the package."""
