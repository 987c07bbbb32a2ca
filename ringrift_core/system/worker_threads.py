"""Runs work that releases the GIL on several threads. The threads are reused, because some work takes a millisecond."""

import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from functools import cache

THREADS_MAX = 256  # a thread is started only if no other one is idle


def map_in_threads[Task, Result](work: Callable[[Task], Result], tasks: Sequence[Task], threads: int) -> list[Result]:
    """Return the result of each task. The tasks are dealt in turn to up to `threads` threads, this one first.

    An error is raised only after all threads have finished.
    """
    count = max(1, min(threads, len(tasks)))

    def run_share(thread: int) -> list[Result]:
        return [work(task) for task in tasks[thread::count]]

    futures = [_get_pool(os.getpid()).submit(run_share, thread) for thread in range(1, count)]
    try:
        shares = [run_share(0)]
    finally:
        wait(futures)
    shares += [future.result() for future in futures]
    return [shares[number % count][number // count] for number in range(len(tasks))]


@cache
def _get_pool(_process_id: int) -> ThreadPoolExecutor:
    """Return the pool of a process. A forked process needs its own, because it inherits no threads."""
    return ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="worker")
