"""Stored matches, counted."""

from datetime import datetime

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.evaluation.ratings.outcomes import FinishOrder, tally_by_config, tally_one_config
from ringrift_core.game.config_key import ConfigKey
from tests.unit.evaluation.simulated_matches import HEURISTIC, net, stored

HEX2, HEX3 = ConfigKey("hex8", 2), ConfigKey("hex8", 3)


def test_agents_are_listed_by_the_seat_they_began_in():
    a, b, c = net(1), net(2), net(3)
    found = tally_one_config([stored([a, b, c], [0, 1, 2])], HEX3)
    assert found.finishes == {
        FinishOrder((a.id, b.id, c.id), (1, 2, 3)): 1,
        FinishOrder((b.id, c.id, a.id), (1, 3, 2)): 1,
        FinishOrder((c.id, a.id, b.id), (1, 2, 3)): 1,
    }


def test_the_winner_is_alone_and_ties_below_stay_ties():
    assert FinishOrder.from_ranks(("a", "b", "c", "d"), (3, 1, 3, 2), 1).places == (3, 1, 3, 2)
    assert FinishOrder.from_ranks(("a", "b", "c", "d"), (2, 2, 1, 2), 2).places == (2, 2, 1, 2)
    assert FinishOrder.from_ranks(("a", "b", "c"), (1, 1, 3), 0).places == (1, 2, 3)
    assert FinishOrder.from_ranks(("a", "b"), (1, 1), 1).winner == "b"


def test_an_agent_under_two_names_is_one_agent_with_its_latest_name():
    old = net(1, version=3, evaluations=500)
    renamed = old.model_copy(update={"name": "champion", "evaluations": None})
    matches = [stored([renamed, HEURISTIC], [0, 0], day=2), stored([old, HEURISTIC], [1, 1], day=1)]
    for order in (matches, matches[::-1]):
        found = tally_one_config(order, HEX2)
        label = found.agents[old.id]
        assert set(found.agents) == {old.id, HEURISTIC.id}
        assert (label.name, label.version, label.evaluations) == ("champion", 3, 500)
        assert found.games_by_agent()[old.id] == 4


def test_the_same_net_with_other_simulations_is_another_agent():
    found = tally_one_config([stored([net(1, sims=64), net(1, sims=16)], [0, 0])], HEX2)
    assert len(found.agents) == 2


def test_a_game_stored_twice_counts_once():
    match = stored([net(1), HEURISTIC], [0, 1, 0, 0])
    again = match.model_copy(update={"created_at": datetime.fromisoformat("2030-01-01"), "purpose": "again"})
    found = tally_one_config([match, again, match], HEX2)
    assert found.games == 4
    assert found.games_by_agent()[HEURISTIC.id] == 4
    assert found.wins_by_agent() == {HEURISTIC.id: 1, net(1).id: 3}


def test_blocks_are_counted_and_those_stored_twice_once():
    rotations = stored([net(1), HEURISTIC, HEURISTIC], [0, 0, 2, 1, 2, 1])
    other = stored([HEURISTIC, net(1), HEURISTIC], [1, 1, 1])
    found = tally_one_config([rotations, other, rotations.model_copy(update={"purpose": "again"})], HEX3)
    assert found.blocks_by_wins(net(1).id, HEURISTIC.id) == (1, 0, 1, 1)
    assert found.blocks_by_wins(HEURISTIC.id, net(1).id) == (0, 0, 0, 0), "two of the heuristic are another table"
    assert sum(found.blocks.values()) * 3 == found.games == 9


def test_several_copies_in_one_game_are_one_game_and_one_win():
    found = tally_one_config([stored([net(1), net(2), net(2)], [1, 2, 0])], HEX3)
    assert found.games_by_agent() == {net(1).id: 3, net(2).id: 3}
    assert found.wins_by_agent() == {net(1).id: 1, net(2).id: 2}


def test_configurations_never_mix():
    matches = [stored([net(1), net(2)], [0, 0], "hex8_2p"), stored([net(1), net(2)], [1, 1], "square8_2p")]
    found = tally_by_config(matches)
    assert list(found) == ["hex8_2p", "square8_2p"]
    assert [tally.wins_by_agent() for tally in found.values()] == [{net(1).id: 2}, {net(2).id: 2}]
    with pytest.raises(RulesError, match="no stored games of hexagonal_2p"):
        tally_one_config(matches, ConfigKey("hexagonal", 2))
