"""Long-lived tasks are restarted after errors, and listed while they keep failing."""

import asyncio

import pytest

from tests.fakes.until import until
from weave_cli.daemon import supervision
from weave_cli.daemon.supervision import list_failing_tasks, supervise
from weave_cli.daemon.tasks import Tasks, cancel

pytestmark = pytest.mark.usefixtures("quick_restarts")


class Work:
    """Raises the errors, one in each run, and then waits."""

    def __init__(self, *errors):
        self.errors = list(errors)
        self.is_waiting = False
        self.wake = asyncio.Event()

    async def run(self):
        while not self.errors:
            self.is_waiting = True
            await self.wake.wait()
            self.wake.clear()
        raise self.errors.pop(0)

    async def fail(self, *errors):
        self.errors += errors
        self.is_waiting = False
        self.wake.set()
        await until(lambda: self.is_waiting)


async def test_each_new_error_logs_its_traceback_and_delays_grow(caplog):
    work = Work(KeyError("a"), KeyError("a"), OSError("b"), OSError("b"), OSError("b"))
    task = supervise("work", work.run)
    await until(lambda: work.is_waiting)
    assert [bool(record.exc_info) for record in caplog.records] == [True, False, True, False, False]
    assert [record.args[1] for record in caplog.records] == [0.001, 0.002, 0.004, 0.005, 0.005]
    assert caplog.messages[0] == "task 'work' failed, restarting it in 0.001 s: KeyError: 'a'"
    await cancel(task)


async def test_task_is_listed_from_its_fifth_failure_until_it_has_run_for_a_minute(monkeypatch, caplog):
    now = [0.0]
    monkeypatch.setattr(supervision, "read_steady", lambda: now[0])
    work = Work()
    task = supervise("work", work.run)
    await work.fail(*[OSError("a")] * 4)
    assert not list_failing_tasks()
    now[0] += 59
    await work.fail(OSError("b"))
    assert [(entry.task, entry.error) for entry in list_failing_tasks()] == [("work", "OSError: b")]
    now[0] += 61
    assert not list_failing_tasks()
    await work.fail(OSError("b"))
    assert not list_failing_tasks()
    assert caplog.records[-1].exc_info and caplog.records[-1].args[1] == 0.001
    await cancel(task)


async def test_cancelled_task_is_not_listed():
    work = Work(*[OSError()] * 5)
    task = supervise("work", work.run)
    await until(list_failing_tasks)
    await cancel(task)
    assert task.cancelled() and not list_failing_tasks()


async def test_task_that_returns_is_not_restarted():
    runs = []

    async def run():
        runs.append(1)

    await supervise("work", run)
    assert runs == [1]


async def test_cancellation_of_something_else_is_a_failure(caplog):
    work = Work(asyncio.CancelledError())
    task = supervise("work", work.run)
    await until(lambda: work.is_waiting)
    assert "CancelledError" in caplog.text
    await cancel(task)


async def test_error_during_shutdown_is_logged_and_restarts_nothing(caplog):
    runs = []

    async def run():
        runs.append(1)
        try:
            await asyncio.Event().wait()
        finally:
            raise OSError("cannot close")

    task = supervise("work", run)
    await until(lambda: runs)
    await cancel(task)
    assert runs == [1] and "OSError: cannot close" in caplog.text


@pytest.mark.parametrize(("error", "has_traceback"), [(KeyError("a"), True), (OSError("gone"), False)])
async def test_short_task_logs_the_traceback_of_a_bug(error, has_traceback, caplog):
    tasks = Tasks("cannot work")
    tasks.start(Work(error).run())
    await tasks.wait()
    assert [bool(record.exc_info) for record in caplog.records] == [has_traceback]
