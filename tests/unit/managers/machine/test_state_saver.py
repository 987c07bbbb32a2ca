"""What a node keeps at intervals."""

import asyncio
import logging
from pathlib import Path

import pytest

from managers.machine.node_store import RefusedRequestCount, ResourceSample
from managers.machine.resource_monitor import ResourceSnapshot
from managers.machine.state_manager import StateManager
from managers.machine.state_saver import SAMPLE_S, LocalStateSaver
from managers.machine.trend_warnings import find_disk_and_refusal_trends, forecast_disk_full
from managers.runtime.circuit_breaker import CircuitBreaker, StoredCircuit
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState
from managers.state.records.members import RoleLease
from ringrift_core.errors import StorageError


class World:
    """What the keeper sees."""

    def __init__(self) -> None:
        self.now = 1.9e9
        self.state = ClusterState()
        self.resources: ResourceSnapshot | None = None
        self.breaker = CircuitBreaker(clock=lambda: self.now)
        self.lacks: list[tuple[Condition, ...]] = []

    def create_saver(self, kept: StateManager) -> LocalStateSaver:
        return LocalStateSaver(kept, lambda: self.now, self, self, self.breaker)

    history_conditions = property(fset=lambda self, lacks: self.lacks.append(lacks))

    def office(self, seq: int) -> None:
        role = RoleLease(name="LEADER", node="a", session=1, seq=seq, until=2e9)
        self.state = self.state.model_copy(update={"roles": {"LEADER": role}})


def test_samples_the_epoch_and_circuits_are_there_in_the_next_life(tmp_path: Path):
    world = World()

    async def first() -> None:
        async with StateManager(tmp_path / "n", lambda: world.now) as kept:
            keeper = world.create_saver(kept)
            await keeper.restore()
            await keeper.save_once()
            assert await kept.samples() == ()
            world.resources = ResourceSnapshot(1, 2, 3, 4, 5.0, 6, 7)
            world.office(17)
            for _ in range(3):
                world.breaker.record_failure("b", "why")
            await keeper.save_once()
            world.now += SAMPLE_S - 1
            await keeper.save_once()
            assert await kept.samples() == (ResourceSample(1.9e9, 1, 3, 5.0),)

    async def second() -> None:
        async with StateManager(tmp_path / "n", lambda: world.now) as kept:
            assert await kept.get_cluster_epoch() == 17
            assert await kept.breakers() == (StoredCircuit("b", 3, "why", 1.9e9 + 300),)
            world.breaker = CircuitBreaker(clock=lambda: world.now)
            keeper = world.create_saver(kept)
            await keeper.restore()
            assert not world.breaker.can_execute("b")
            world.office(3)
            await keeper.save_once()
            assert await kept.get_cluster_epoch() == 17

    asyncio.run(first())
    asyncio.run(second())


def test_a_file_that_cannot_be_written_is_told_once_and_tried_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    world, full = World(), [True]
    world.resources = ResourceSnapshot(1, 2, 3, 4, 5.0, 6, 7)
    add = StateManager.add_sample

    async def add_sample(kept: StateManager, sample: ResourceSample) -> None:
        if full[0]:
            raise StorageError("the disk is full")
        await add(kept, sample)

    monkeypatch.setattr(StateManager, "add_sample", add_sample)

    async def life() -> int:
        async with StateManager(tmp_path / "n", lambda: world.now) as kept:
            keeper = world.create_saver(kept)
            for _ in range(3):
                await keeper.save_once()
            assert [condition.detail for condition in keeper.save_failure_conditions("a")] == ["the disk is full"]
            full[0] = False
            await keeper.save_once()
            assert not list(keeper.save_failure_conditions("a"))
            return len(await kept.samples())

    with caplog.at_level(logging.INFO):
        assert asyncio.run(life()) == 1
    assert [it.getMessage() for it in caplog.records] == ["this node's local state cannot be saved: the disk is full"]


def test_the_samples_foresee_when_the_disk_is_full(tmp_path: Path):
    world = World()

    async def life() -> None:
        async with StateManager(tmp_path / "n", lambda: world.now) as kept:
            keeper = world.create_saver(kept)
            for minute in range(96):
                world.resources = ResourceSnapshot(int(50e9 - min(minute, 90) * 1e8), 2, 3, 4, 5.0, int(2e9), 7)
                await keeper.save_once()
                world.now += SAMPLE_S

    asyncio.run(life())
    assert world.lacks[:60] == [()] * 60, "an hour shows no trend"
    assert world.lacks[-1] == (), "the disk has stopped filling"
    (latest,) = world.lacks[90]
    assert latest.message == "the disk has 42 GB free and is losing 6.0 GB per hour: jobs will run out of space in 7 h"


@pytest.mark.parametrize(("first", "last"), [(50e9, 50e9), (50e9, 60e9), (500e9, 499e9), (9e9, 1e9)])
def test_a_disk_that_does_not_fill_soon_or_is_full_already_is_not_foreseen(first: float, last: float):
    samples = [ResourceSample(600.0 * it, int(first + (last - first) * it / 30), 3, 5.0) for it in range(31)]
    assert forecast_disk_full(samples, int(2e9)) is None


def test_calls_that_a_node_refuses_again_and_again_are_a_lack_with_what_to_do():
    now, hour = 3600.0 * 101.5, 101
    refusals = [
        RefusedRequestCount(hour, "clock_off", 75), RefusedRequestCount(hour, "unknown_sender", 59),
        RefusedRequestCount(hour - 2, "other_cluster", 900), RefusedRequestCount(hour, "wrong_token", 900),
    ]  # fmt: skip
    (lack,) = find_disk_and_refusal_trends((), refusals, 0, now)
    assert (lack.type, lack.value) == ("NetworkDegraded", 75)
    assert lack.summary.startswith(
        "it refused 75 calls from other nodes within an hour: their clocks differ from its own"
    )
