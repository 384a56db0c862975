"""These tests run the real plugin, with a real router and a fake Docker."""

from tests.fakes.assembled_daemons import host

__all__ = ["host"]
