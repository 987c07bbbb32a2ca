"""`ringrift selfplay` in this process: what it makes of the reports of its workers."""

from typing import Any

import pytest

from ringrift_core.commands.selfplay import SUMS, WorkerTotals, selfplay
from ringrift_core.errors import RulesError


def test_signs_of_life_and_shards_do_not_take_the_place_of_counts():
    totals = WorkerTotals()
    progress: dict[str, Any] = {"event": "progress", "batch_fill": 1.0, **dict.fromkeys(SUMS, 3)}
    for report in (progress, {"event": "alive", "beats": 9}, {"event": "shard", "name": "0.npz", "games": 256}):
        totals.take(0, report)
    assert totals.sums()["games"] == 3


def test_looking_for_wins_on_a_large_board_is_refused(tmp_path):
    asked = {"game": "square19_2p", "model": "heuristic", "out": tmp_path, "find_wins": True}
    with pytest.raises(RulesError, match="too long on square19"):
        selfplay(asked, seed=1, opponents=[], processes=1, as_json=True)
