"""Builds the image for the daemons from the running installation."""
