"""A node with default settings keeps its GPU busy; with one job per GPU it leaves it idle most of the time.

A few cores run the processes of a machine with more, and the card, which only keeps time, is as slow as they are.
"""

import asyncio
import time

import pytest

from managers.runtime.gpu_probe import GpuProbe
from tests.cards.shared_card import busy_share
from tests.e2e.loop_process import GAME
from tests.soak.card_node import playing_node, plug_in
from tests.waiting import until

NO_TRAINING = {"training.trigger_threshold_games": 1_000_000}  # it would take this card and compute on cores
LOOK_S = 10.0
LOOKS = 15  # other tests take cores away for a while, and then the card waits; one job never fills it


@pytest.mark.parametrize(("cores", "asked", "full"), [(8, {}, True), (2, {"jobs.gpu_slots_per_device": 1}, False)])
def test_the_share_of_the_time_in_which_the_card_computes(tmp_path, monkeypatch, cores, asked, full):
    defaults = GpuProbe.__init__.__kwdefaults__ or {}
    monkeypatch.setitem(defaults, "nvml", defaults["nvml"])  # to have it back after the test
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    card = plug_in(tmp_path / "cards")

    async def look() -> float:
        before, then = card.use(), time.monotonic()
        await asyncio.sleep(LOOK_S)
        return busy_share(before, card.use(), time.monotonic() - then)

    async def run() -> None:
        async with playing_node(tmp_path, GAME, {"node.cores": cores, **NO_TRAINING, **asked}) as pipeline:
            await until(lambda: sum(bool(it.device) for it in pipeline.node.jobs.running.values()) == cores)
            assert full or [it.device for it in pipeline.node.jobs.running.values()].count(card.uuid) == 1
            shares = [await look()]
            while len(shares) < (LOOKS if full else 2) and shares[-1] < 0.9:  # batches grow at first
                shares.append(await look())
            assert (shares[-1] >= 0.9) if full else (shares[-1] < 0.5), shares

    asyncio.run(run())
