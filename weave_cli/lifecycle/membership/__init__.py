"""Chooses the secret of a launch, and joins a mesh."""
