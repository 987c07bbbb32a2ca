"""The token buckets, driven by a simulated host."""

import pytest

from benchmarks.speedup.cpu_budget import CpuBudget

FACTOR = 8
TICK_S = 0.05
CLUSTER_S = 10


def simulate(budget, threads_by_pid, host_share=1.0, daemon=None):
    """Run busy processes whose threads get `host_share` of a real core. Return the cores that each one has used."""
    cores = dict.fromkeys(threads_by_pid, 0.0)
    running = set(threads_by_pid)
    for _ in range(round(CLUSTER_S * FACTOR / TICK_S)):
        used_s = {pid: {} for pid in threads_by_pid}
        for pid in running:
            used_s[pid] = {pid + thread: TICK_S * host_share for thread in range(threads_by_pid[pid])}
            cores[pid] += sum(used_s[pid].values()) / CLUSTER_S
        budget.charge(TICK_S / FACTOR, used_s, threads_by_pid.get)
        running = {pid for pid in threads_by_pid if budget.may_run(pid, gives_way=pid != daemon)}
    return list(cores.values())


@pytest.mark.parametrize(
    ("cores", "threads_by_pid", "expected"),
    [(4, {10: 1}, [1]), (4, {10: 4}, [4]), (4, {10: 8}, [4]), (1, {10: 1, 20: 1}, [0.5, 0.5])],
)
def test_a_node_gets_its_cores_and_a_thread_at_most_one(cores, threads_by_pid, expected):
    budget = CpuBudget(cores)
    assert simulate(budget, threads_by_pid) == pytest.approx(expected, rel=0.03)
    assert budget.missed_s == 0


def test_idle_time_is_neither_saved_nor_missed():
    budget = CpuBudget(1)
    budget.charge(1000, {10: {}}, lambda _: 0)
    assert simulate(budget, {10: 1}) == pytest.approx([1], rel=0.03)
    assert budget.missed_s == 0


def test_jobs_give_way_to_the_daemon():
    assert simulate(CpuBudget(1), {10: 1, 20: 1}, daemon=10) == pytest.approx([1, 0], abs=0.03)


def test_time_that_a_busy_host_withholds_is_missed():
    budget = CpuBudget(4)
    simulate(budget, {10: 2}, host_share=0.75 / FACTOR)
    assert budget.missed_s == pytest.approx(2 * 0.25 * CLUSTER_S, rel=0.05)
