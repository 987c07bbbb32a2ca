"""The ladder's table is complete, follows from its matches, and never changes."""

import hashlib

import pytest

from benchmarks.ladder import RESULTS_FILE, fit_distances, plan_matches, play_missing, play_pair
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.matches.significance import count_wins
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.ladder import (
    RATED_PLAYERS,
    REFERENCE,
    TABLE_FILE,
    find_expert_line,
    ladder_rungs,
    list_rated_experts,
)
from ringrift_core.players.names import (
    BUILT_IN_PLAYERS,
    NET_SIMS,
    NEWEST_EXPERT,
    NOISY_EXPERTS,
    VERSIONED_EXPERTS,
    expert_net_path,
)

FROZEN_LINES = 177
FROZEN_DIGEST = "69ab3df0f0f1ea0f3511edc461a5cabb6edf561b222b13c2609c06ee98b52e18"


def test_lines_are_only_added():
    lines = TABLE_FILE.read_text().splitlines()
    assert hashlib.sha256("\n".join(lines[:FROZEN_LINES]).encode()).hexdigest() == FROZEN_DIGEST
    assert sum(map(len, RATED_PLAYERS.values())) == len(lines) - 1, "a later line overrides an earlier one"


@pytest.mark.parametrize("game", [str(key) for key in CONFIG_KEYS])
def test_every_game_has_its_players_and_the_expert_as_a_rung(game):
    assert RATED_PLAYERS[game].keys() >= BUILT_IN_PLAYERS.keys()
    assert RATED_PLAYERS[game]["heuristic"].elo == 1200
    assert {"random:64", find_expert_line(game, NEWEST_EXPERT).name} < {rung.name for rung in ladder_rungs(game)}


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_each_net_of_an_expert_has_one_line(key):
    nets = [expert_net_path(key, name) for name in VERSIONED_EXPERTS[1:]]
    assert [expert_net_path(key, name) for name in list_rated_experts(str(key))] == list(dict.fromkeys(nets))
    lines = [find_expert_line(str(key), name) for name in VERSIONED_EXPERTS[1:]]
    assert [expert_net_path(key, line.name.removesuffix(f":{NET_SIMS}")) for line in lines] == nets
    assert find_expert_line(str(key), "expert-v1") is find_expert_line(str(key), "expert-v99") is None


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_the_table_agrees_with_the_recorded_matches(key, monkeypatch):
    monkeypatch.setattr("benchmarks.ladder.play_pair", lambda *match: pytest.fail(f"not recorded: {match}"))
    table = RATED_PLAYERS[str(key)]
    distances = fit_distances(play_missing(key, list(plan_matches(key)), RESULTS_FILE), key.players)
    for player in table.values():
        distance, _ = distances[player.name]
        assert player.elo - table[REFERENCE].elo == pytest.approx(distance, abs=player.margin / 2)


def test_a_noisy_rung_is_another_agent_than_its_net_and_loses_to_it():
    key = ConfigKey.parse("square8_2p")
    assert len({load_agent(name, key).identity.sha256 for name in (REFERENCE, *NOISY_EXPERTS)}) == 4
    assert count_wins(play_pair(key, "expert-v2-noise3", REFERENCE, 24).blocks) <= 6


@pytest.mark.parametrize("suffix", [":16", ":search=1", ":64:search=1"])
def test_a_noisy_rung_has_a_fixed_search(suffix):
    with pytest.raises(InvalidArgumentError, match=r"fixed strength|no search options"):
        load_agent(f"expert-v2-noise1{suffix}", CONFIG_KEYS[0])
