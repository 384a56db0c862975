"""Stored files and messages, compared with samples that a release wrote."""
