"""A manual clock for synchronous modules that import `monotonic` and `sleep` by name."""

START_S = 1000.0  # not 0, which would hide the difference between a time and a duration
SLEEPS_MAX = 10_000


class ModuleClock:
    """Time passes only in `advance`, or when one of the modules sleeps. `on_sleep` is called after each sleep."""

    def __init__(self, monkeypatch, *modules):
        self.elapsed_s = 0.0
        self.on_sleep = lambda: None
        self._sleeps = 0
        for module in modules:
            monkeypatch.setattr(module, "monotonic", self)
            if hasattr(module, "sleep"):
                monkeypatch.setattr(module, "sleep", self.sleep)

    def __call__(self):
        return START_S + self.elapsed_s

    def advance(self, seconds):
        self.elapsed_s += seconds

    def sleep(self, seconds):
        self._sleeps += 1
        assert self._sleeps < SLEEPS_MAX, "the wait never ends"
        self.advance(seconds)
        self.on_sleep()
