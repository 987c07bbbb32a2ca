"""Which processes the kernel has ended for lack of memory, by its count."""

from managers.jobs.local.process_group import OOM_RECENT_S, OomKillDetector


class Kernel:
    """Its count, and the time."""

    count, now = 3, 100.0

    def kills(self) -> OomKillDetector:
        return OomKillDetector(lambda: self.count, lambda: self.now)


def test_only_a_count_that_has_just_risen_shows_that_memory_ran_out():
    kernel = Kernel()
    kills = kernel.kills()
    assert not kills.has_recent_kill(), "those before the first look are of others"
    kernel.count += 1
    kills.poll()  # a sample may come between the signal and the end of the process
    kernel.now += OOM_RECENT_S / 2
    assert kills.has_recent_kill()
    kernel.now += OOM_RECENT_S
    assert not kills.has_recent_kill()
