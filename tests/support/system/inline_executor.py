"""An executor without threads, for tests that count when something is done."""

from concurrent.futures import Executor, Future


class InlineExecutor(Executor):
    """In place of `ThreadPoolExecutor`; `submit` does the work at once."""

    def __init__(self, *_):
        pass

    def submit(self, function, /, *args, **keywords):
        future = Future()
        future.set_result(function(*args, **keywords))
        return future
