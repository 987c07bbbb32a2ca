"""The ladder's table is complete, follows from its matches, and never changes."""

import hashlib

import pytest

from benchmarks.ladder import RESULTS_FILE, fit_distances, plan_matches, play_missing
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.players.ladder import RATED_PLAYERS, REFERENCE, TABLE_FILE, ladder_rungs
from ringrift_core.players.names import BUILT_IN_PLAYERS, NET_SIMS, NEWEST_EXPERT

FROZEN_LINES = 169
FROZEN_DIGEST = "16e982dce686652cf9b4a175579a03d0b814093d604d0a4ef6b37fc64c695bc0"


def test_lines_are_only_added():
    lines = TABLE_FILE.read_text().splitlines()
    assert hashlib.sha256("\n".join(lines[:FROZEN_LINES]).encode()).hexdigest() == FROZEN_DIGEST
    assert sum(map(len, RATED_PLAYERS.values())) == len(lines) - 1, "a later line overrides an earlier one"


@pytest.mark.parametrize("game", [str(key) for key in CONFIG_KEYS])
def test_every_game_has_its_players_and_the_expert_as_a_rung(game):
    assert RATED_PLAYERS[game].keys() >= BUILT_IN_PLAYERS.keys()
    assert RATED_PLAYERS[game]["heuristic"].elo == 1200
    assert {"random:64", f"{NEWEST_EXPERT}:{NET_SIMS}"} < {rung.name for rung in ladder_rungs(game)}


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_the_table_agrees_with_the_recorded_matches(key, monkeypatch):
    monkeypatch.setattr("benchmarks.ladder.play_pair", lambda *match: pytest.fail(f"not recorded: {match}"))
    table = RATED_PLAYERS[str(key)]
    distances = fit_distances(play_missing(key, list(plan_matches(key)), RESULTS_FILE), key.players)
    for player in table.values():
        distance, _ = distances[player.name]
        assert player.elo - table[REFERENCE].elo == pytest.approx(distance, abs=player.margin / 2)
