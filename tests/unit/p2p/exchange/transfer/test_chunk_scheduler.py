"""Chunks are asked of holders so that none is lost, whoever leaves, and the slowest does not hold up the end."""

from hypothesis import given
from hypothesis import strategies as st

from p2p.exchange.transfer.chunk_scheduler import ChunkRequestScheduler


def test_runs_come_from_the_front_without_what_is_here():
    queue = ChunkRequestScheduler(8, {2}, 4)
    assert [queue.assign_chunks(name, 1) for name in "abc"] == [range(2), range(3, 7), range(7, 8)]


def test_the_end_is_shared_between_the_holders():
    queue = ChunkRequestScheduler(6, (), 8)
    assert [queue.assign_chunks(name, 3) for name in "abc"] == [range(2), range(2, 4), range(4, 5)]


def test_an_idle_holder_gets_the_last_of_what_a_busy_one_has_not_brought():
    queue = ChunkRequestScheduler(4, (), 4)
    assert queue.assign_chunks("slow", 1) == range(4)
    queue.mark_received(0)
    assert queue.assign_chunks("fast", 2) == range(3, 4)
    queue.mark_received(3)
    queue.requeue_undelivered("fast")
    assert queue.assign_chunks("fast", 2) == range(2, 3)
    assert queue.assign_chunks("third", 3) == range(1, 2)
    assert queue.assign_chunks("fourth", 4) is None


def test_what_a_holder_leaves_is_free_again_but_for_what_others_are_asked_for():
    queue = ChunkRequestScheduler(4, (), 4)
    queue.assign_chunks("a", 1)
    queue.assign_chunks("b", 2)  # the last two of them
    queue.requeue_undelivered("a")
    assert queue.assign_chunks("c", 1) == range(2)


ACTIONS = st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from(["take", "bring", "leave"])), max_size=60)


@given(st.integers(0, 12), st.sets(st.integers(0, 11)), st.integers(1, 5), ACTIONS)
def test_whatever_happens_one_holder_that_stays_brings_all(
    count: int, have: set[int], run_max: int, actions: list[tuple[str, str]]
):
    queue = ChunkRequestScheduler(count, have, run_max)
    asked: dict[str, list[int]] = {}
    for holder, action in actions:
        if action == "take" and not asked.get(holder):
            run = queue.assign_chunks(holder, 3)
            assert run is None or (0 < len(run) <= run_max and not set(run) & have and run.stop <= count)
            asked[holder] = [] if run is None else [*run]
        elif action == "bring" and asked.get(holder):
            queue.mark_received(asked[holder].pop(0))
            if not asked[holder]:
                queue.requeue_undelivered(holder)
        elif action == "leave":
            queue.requeue_undelivered(holder)
            asked[holder] = []
    for holder in "abc":
        queue.requeue_undelivered(holder)
    while not queue.is_complete:
        run = queue.assign_chunks("last", 1)
        assert run is not None
        for index in run:
            queue.mark_received(index)
        queue.requeue_undelivered("last")
    assert queue.missing_count == 0
