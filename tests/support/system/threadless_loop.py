"""Runs a test on virtual time, with the work of executors done inline so that time never jumps past a thread."""

import asyncio
import functools
from concurrent.futures import Executor, Future

from tests.support.system.virtual_time import VirtualLoop

HUNG_S = 1e7


class InlineFuture(Future):
    def add_done_callback(self, callback):
        """Call back in the loop's next turn, so that a task that awaits this gives way, as it would for a thread."""
        asyncio.get_running_loop().call_soon(callback, self)


class InlineExecutor(Executor):
    def __init__(self, *_args, **_options):
        self.is_shut_down = False

    def submit(self, function, /, *args, **options):
        future = InlineFuture()
        try:
            future.set_result(function(*args, **options))
        except Exception as error:  # noqa: BLE001 - the future's reader gets it
            future.set_exception(error)
        return future

    def shutdown(self, **_options):
        self.is_shut_down = True


class ThreadlessLoop(VirtualLoop):
    def run_in_executor(self, executor, func, *args):
        return super().run_in_executor(InlineExecutor(), func, *args)


def run_threadless(main):
    """Like `asyncio.run`, but fails instead of waiting forever."""
    with asyncio.Runner(loop_factory=ThreadlessLoop) as runner:
        return runner.run(asyncio.wait_for(main, HUNG_S))


def threadless(test):
    """Turn an async test into a plain one."""

    @functools.wraps(test)
    def run(*args, **fixtures):
        run_threadless(test(*args, **fixtures))

    return run


def loop_time():
    return asyncio.get_running_loop().time()


async def settle():
    """Let all other tasks run until they wait for something."""
    await asyncio.sleep(0.001)
