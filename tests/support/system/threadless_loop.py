"""Virtual time for code that uses threads: their work is done at once, so no timeout can overtake it."""

import asyncio
from concurrent.futures import Future, ThreadPoolExecutor

from tests.support.system.virtual_time import VirtualLoop

HUNG_S = 100_000.0


class InlineExecutor(ThreadPoolExecutor):
    def submit(self, work, /, *arguments, **options):
        future = Future()
        future.set_result(work(*arguments, **options))
        return future


class ThreadlessLoop(VirtualLoop):
    """Does the work of threads at once, so that it takes no virtual time."""

    def run_in_executor(self, _executor, work, *arguments):
        future = self.create_future()
        future.set_result(work(*arguments))
        return future


def run_threadless(main):
    """Run to the end, like `asyncio.run`."""
    with asyncio.Runner(loop_factory=ThreadlessLoop) as runner:
        return runner.run(asyncio.wait_for(main, HUNG_S))
