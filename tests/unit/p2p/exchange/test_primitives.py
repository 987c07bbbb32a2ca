"""Bytes a second, looks that are asked for, and which nets a job names."""

import asyncio
from pathlib import Path

import pytest

from managers.state.records.tasks import (
    CanaryTask,
    GauntletOptions,
    GauntletTask,
    SelfplayOpponent,
    SelfplayTask,
    Task,
    TrainingTask,
    required_nets,
)
from p2p.exchange.manifests import ChunkDigestList
from p2p.exchange.replication.sync_progress import SyncPassTracker
from p2p.exchange.transfer.bandwidth import BandwidthLimiter
from p2p.exchange.transfer.partial_downloads import PartialFile
from ringrift_core.blob_digest import BlobRef

GAME = "hex8_2p"
A, B, C, D = (letter * 64 for letter in "abcd")


def test_bytes_are_paced_together_with_a_second_in_advance():
    pace = BandwidthLimiter(2_000_000)
    assert pace.reserve_delay_s(2_000_000, 10.0) == 0.0
    assert pace.reserve_delay_s(1_000_000, 10.0) == pytest.approx(0.5)
    assert pace.reserve_delay_s(1_000_000, 10.0) == pytest.approx(1.0)
    assert pace.reserve_delay_s(1_000_000, 100.0) == 0.0
    assert BandwidthLimiter(0).reserve_delay_s(1 << 40, 0.0) == 0.0
    assert BandwidthLimiter(1.0).reserve_delay_s(3_000_000, 0.0) == pytest.approx(
        2.0
    )  # never less than a million a second


def test_a_look_that_is_asked_for_begins_after_the_asking():
    async def run() -> tuple[bool, bool, int]:
        looks = SyncPassTracker()
        looks.start_pass()  # one that runs already
        asked = asyncio.ensure_future(looks.trigger_and_await_pass(5.0))
        await asyncio.sleep(0)
        looks.finish_pass(1)
        await asyncio.sleep(0)
        early = asked.done()
        looks.start_pass()
        looks.finish_pass(2)
        return early, await asked, looks.fetched

    assert asyncio.run(run()) == (False, True, 3)
    assert not asyncio.run(SyncPassTracker().trigger_and_await_pass(0.01))


FORM = GauntletOptions()
SELFPLAY = SelfplayTask(
    game=GAME,
    model=A,
    sims=8,
    opponents=(SelfplayOpponent(model=B, share=0.2), SelfplayOpponent(model="random", share=0.1)),
)


@pytest.mark.parametrize(
    ("task", "named"),
    [
        (SELFPLAY, [A, B]),
        (SelfplayTask(game=GAME, model="heuristic", sims=8), []),
        (TrainingTask(game=GAME, seed=1, steps=1, rows_made=1, games_made=1), []),
        (TrainingTask(game=GAME, seed=1, steps=1, rows_made=1, games_made=1, parent=A), [A]),
        (GauntletTask(game=GAME, candidate=A, champion=B, anchors=(C, B), candidate_number=1, seed=1, form=FORM),
         [A, B, C]),
        (GauntletTask(game=GAME, candidate=A, champion=None, candidate_number=1, seed=1, form=FORM), [A]),
        (CanaryTask(game=GAME, model=A, opponents=("heuristic", D), number=1, games=4, seed=1), [A, D]),
    ],
)  # fmt: skip
def test_every_net_of_a_task_is_named_once(task: Task, named: list[str]):
    assert list(required_nets(task)) == named


def test_a_file_with_another_digest_is_removed(tmp_path: Path):
    blob = BlobRef.from_bytes(b"right")
    part = PartialFile(tmp_path, "0" * 64, ChunkDigestList(size_bytes=5, chunks=(blob.sha256,)))
    assert part.create_or_resume() == frozenset()
    assert not part.write_chunk(0, b"wrong")
    assert part.write_chunk(0, b"right")
    assert part.create_or_resume() == {0}
    assert not part.verify_or_delete()
    assert not part.path.exists()
