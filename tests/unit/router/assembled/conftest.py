"""Runs each test that has the fixture `mesh` on the simulated clock.

An unexpected exception in a router ends the test, although the router would survive it.
"""

import asyncio
import inspect
import logging
from functools import partial

import pytest

from tests.fakes.virtual_time import VirtualTimeLoop
from tests.unit.router.assembled.hosts import Mesh, create_task

#: Simulated time.
_LIMIT_S = 3600


class _Exceptions(logging.Handler):
    """Collects logged exceptions. asyncio and aiohttp also log those that they catch."""

    def __init__(self):
        super().__init__(logging.ERROR)
        self.errors = []
        self.test = None

    def emit(self, record):
        if record.exc_info:
            self.errors.append(record.exc_info[1])
            if self.test and not self.test.done():
                self.test.get_loop().call_soon_threadsafe(self.test.cancel)


@pytest.fixture
def mesh(tmp_path_factory, monkeypatch):
    return Mesh(tmp_path_factory.mktemp("m"), monkeypatch)  # short, for the paths of sockets


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if (mesh := pyfuncitem.funcargs.get("mesh")) is None:
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}
    exceptions = _Exceptions()
    logging.root.addHandler(exceptions)
    try:
        make_loop = partial(VirtualTimeLoop, mesh.monkeypatch, moves_system_time=True)
        with asyncio.Runner(loop_factory=make_loop) as runner:
            runner.get_loop().set_task_factory(create_task)
            runner.run(_run(pyfuncitem.obj(**arguments), mesh, exceptions))
    finally:
        logging.root.removeHandler(exceptions)
    return True


async def _run(test, mesh, exceptions):
    exceptions.test = asyncio.create_task(test)
    try:
        await asyncio.wait_for(exceptions.test, _LIMIT_S)
    finally:
        try:
            await asyncio.wait_for(mesh.stop(), _LIMIT_S)
        finally:
            if exceptions.errors:
                raise exceptions.errors[0]
