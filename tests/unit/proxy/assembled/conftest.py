"""These tests run the real proxy, with a real router and a fake Docker."""

from tests.fakes.assembled_daemons import host

__all__ = ["host"]
