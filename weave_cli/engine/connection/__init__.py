"""Connects to Docker, chooses the version of its API, and translates its errors. Start with client.py."""
