"""Starts the user's containers after a failed start, and connects them to their networks again."""
