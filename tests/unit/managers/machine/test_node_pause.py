"""A node that runs no jobs for a while says why, and does not forget it."""

import asyncio
from pathlib import Path

from managers.machine.node_pause import NodePause
from managers.machine.state_manager import StateManager

NOON = 1_700_000_000.0  # 2023-11-14 22:13:20 UTC


def test_a_pause_outlives_a_restart_and_ends_when_it_should(tmp_path: Path):
    now = NOON
    pause, later, endless = (NodePause(lambda: now) for _ in range(3))

    async def run() -> None:
        nonlocal now
        async with StateManager(tmp_path / "node.sqlite", lambda: now) as kept:
            await pause.pause(kept, 7200)
            assert pause.reason == "paused for its owner until 2023-11-15 00:13 UTC"
            later.load(await kept.load_state())
            now += 7199
            assert later.reason == pause.reason
            now += 1
            assert later.reason == pause.reason == ""
            await pause.pause(kept, None)
            endless.load(await kept.load_state())
            now += 1e9
            assert endless.reason == "paused for its owner"
            await endless.resume(kept)
            later.load(await kept.load_state())
            assert endless.reason == later.reason == ""

    asyncio.run(run())


def test_a_machine_that_is_taken_away_gets_no_jobs_any_more():
    pause = NodePause(lambda: NOON)
    pause.mark_preempted()
    assert pause.reason == "its machine is being taken away"
