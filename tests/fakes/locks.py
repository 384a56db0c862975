"""Locks a container of the fake engine in a test without an event loop."""

from concurrent.futures import wait
from contextlib import contextmanager

from weave_cli.engine import inspections


@contextmanager
def locked(engine, name):
    """Also waits for the end of a blocked inspection, which the next read or test would share."""
    with engine.locked(name):
        yield
        request = inspections._pending.get(engine.get_container(name).id)
    if request:
        wait([request.response])
