"""An event loop on the simulated clock, for the parts of router and plugin that use asyncio."""

import asyncio
import contextvars


class SimulatedLoop(asyncio.BaseEventLoop):
    """Leaves its callbacks to the simulation's queue. An error in a callback or a task ends the run.

    Inside `with`, it is the running loop.
    """

    def __init__(self, clock, schedule):
        """schedule(delay_s, action): adds an action to the simulation's queue."""
        super().__init__()
        self.time = clock
        self._schedule = schedule
        self._tasks = set()

    def __enter__(self):
        asyncio._set_running_loop(self)
        return self

    def __exit__(self, *_):
        asyncio._set_running_loop(None)
        self.close()

    def call_soon(self, callback, *args, context=None):
        return self.call_at(self.time(), callback, *args, context=context)

    def call_at(self, when, callback, *args, context=None):
        if context is None:
            context = contextvars.copy_context()
        handle = asyncio.TimerHandle(when, callback, args, self, context)

        def run():
            if not handle.cancelled():
                context.run(callback, *args)

        self._schedule(max(0, when - self.time()), run)
        return handle

    def create_task(self, coro, **options):
        task = super().create_task(coro, **options)
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        return task

    def cancel_tasks(self):
        for task in self._tasks:
            task.cancel()

    def _on_done(self, task):
        self._tasks.remove(task)
        if not task.cancelled():
            task.result()
