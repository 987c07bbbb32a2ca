"""The date before which a restarted node refuses signed calls."""

import asyncio

import pytest

from p2p.node import replay_floor
from tests.support.nodes.scripted_parts import MemoryStore

NOW = 1.8e9


@pytest.mark.parametrize(
    ("down_s", "ahead_at_boot_s", "step_s", "floor_s"),
    [
        (1000, 0, 0, 1000),
        (1000, 7200, -7200, 1000),  # the clock is corrected
        (1000, 0, 7200, 1000),
        (1000, 0, -1000, replay_floor.MARGIN_S),  # the clock is set back into the earlier run
        (5, 0, -1000, 5),
    ],
)
def test_it_follows_a_corrected_clock_but_not_into_an_earlier_run(
    monkeypatch, down_s, ahead_at_boot_s, step_s, floor_s
):
    wall = [NOW]
    monkeypatch.setattr(replay_floor, "wall_clock", lambda: wall[0])
    monkeypatch.setattr(replay_floor, "seconds_since_boot", lambda: 0.0)
    store = MemoryStore()
    earlier_run = replay_floor.ReplayFloor(store)
    earlier_run.record_accepted(NOW)
    asyncio.run(earlier_run.save())

    wall[0] += down_s + ahead_at_boot_s
    floor = replay_floor.ReplayFloor(store)
    asyncio.run(floor.restore())
    wall[0] += step_s
    assert floor() == NOW + floor_s
