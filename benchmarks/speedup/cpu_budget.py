"""Token buckets that decide which processes of a node may run. Pure.

A node earns one CPU second per core in each cluster second, and each thread earns one. A process is suspended while its
node or any of its threads is in debt, so serial code gains nothing from further cores.
"""

from collections.abc import Callable, Mapping

BURST_S = 0.15  # the CPU time that an idle core or thread can save
DAEMON_DEBT_S = 0.25  # the debt per core at which the daemon is suspended too; jobs give way at any debt


class CpuBudget:
    """The balances of one node and its threads, in CPU seconds."""

    def __init__(self, cores: int) -> None:
        self.cores = cores
        self.missed_s = 0.0  # the CPU time that runnable threads were entitled to, but did not get from the host
        self._balance_s = 0.0
        self._thread_balances_s: dict[int, dict[int, float]] = {}  # by process and thread

    def charge(
        self, elapsed_s: float, used_s: Mapping[int, Mapping[int, float]], count_runnable: Callable[[int], int]
    ) -> None:
        """Account for an interval.

        Args:
            elapsed_s: The length of the interval in cluster seconds.
            used_s: The CPU time used in it, for every live process by thread. Idle threads may be left out.
            count_runnable: Returns how many threads of a process want a core now.
        """
        balance_s = self._balance_s + self.cores * elapsed_s - sum(sum(threads.values()) for threads in used_s.values())
        self._balance_s = min(balance_s, self.cores * BURST_S)
        node_overflow_s = balance_s - self._balance_s

        self._thread_balances_s = {pid: self._thread_balances_s.get(pid, {}) for pid in used_s}
        wanted_s = 0.0
        for pid, threads in used_s.items():
            overflow_s = self._charge_threads(pid, elapsed_s, threads)
            if overflow_s > 0 and node_overflow_s > 0:
                wanted_s += overflow_s * count_runnable(pid)
        self.missed_s += min(wanted_s, node_overflow_s)

    def may_run(self, pid: int, *, gives_way: bool) -> bool:
        """Whether a process may run. `gives_way` says that it has a lower priority than the daemon."""
        debt_max_s = 0.0 if gives_way else self.cores * DAEMON_DEBT_S
        return self._balance_s >= -debt_max_s and min(self._thread_balances_s[pid].values(), default=0) >= 0

    def _charge_threads(self, pid: int, elapsed_s: float, used_s: Mapping[int, float]) -> float:
        """Charge the threads of a process, and return by how much the bucket of its busiest thread overflows."""
        previous_s = self._thread_balances_s[pid]
        balances_s = {
            thread: previous_s.get(thread, BURST_S) + elapsed_s - used_s.get(thread, 0.0)
            for thread in {pid, *previous_s, *used_s}
        }
        # Full buckets are not stored, which also forgets the threads that have ended.
        self._thread_balances_s[pid] = {thread: left_s for thread, left_s in balances_s.items() if left_s < BURST_S}
        return min(balances_s.values()) - BURST_S
