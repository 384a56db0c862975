"""Starts the containers that Docker could not start while weave was down."""
