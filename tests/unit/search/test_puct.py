"""Search version 2: what a result depends on, its proofs, and what it reuses."""

from dataclasses import replace

import numpy as np
import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search import puct
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.search.kernels import graph_arrays as gr
from ringrift_core.search.puct import PuctSearch
from ringrift_core.search.settings import PuctSettings, default_settings
from ringrift_core.search.win_finder import can_win_this_turn
from tests.property.test_turn_solver import sample_positions
from tests.support.builders.forced_wins import expand, winners
from tests.unit.search.fake_evaluators import HashEvaluator, choices_of, late_states, middle_states
from tests.unit.search.test_gumbel import one

DEFAULT = PuctSettings()
THOROUGH = PuctSettings(early_stop=0)


def make_batch(key, states):
    start = GameBatch.start(key, 1)
    return GameBatch(start.board, start.variant, states)


def begin(batch, sims, settings=DEFAULT, *, noise=False):
    search, slots = PuctSearch(batch.board, batch.variant.players, len(batch), settings), np.arange(len(batch))
    search.begin(slots, batch.states, np.full(len(batch), sims), 31 * slots + 1, noise=noise)
    return search, slots


def run(batch, sims, settings=DEFAULT, *, noise=False, evaluator=None):
    search, slots = begin(batch, sims, settings, noise=noise)
    return search.run(evaluator or HashEvaluator(), slots)


def finish_turns(batch, sims, settings=DEFAULT):
    turns, batch = batch.states[:, at.TURN].copy(), batch.copy()
    while len(rows := np.flatnonzero(~batch.over & (batch.states[:, at.TURN] == turns))):
        batch.apply(run(batch.copy(rows), sims, settings, evaluator=UniformEvaluator()).best, rows)
        batch.advance()
    return batch


def has_win(batch):
    return can_win_this_turn(batch.board, batch.variant.players, batch.states)


@pytest.fixture(scope="module")
def batch():
    return make_batch("hex8_2p", np.concatenate([middle_states("hex8_2p", 8, 1, 40), late_states("hex8_2p", 4, 60)]))


@pytest.mark.parametrize("noise", [False, True])
def test_a_result_depends_neither_on_other_slots_nor_on_earlier_searches(batch, noise, monkeypatch):
    expected = run(batch, 40, noise=noise)
    monkeypatch.setattr(puct, "CACHED_NODES_MAX", 2)
    search, slot = PuctSearch(batch.board, 2, 3, DEFAULT), np.array([2])
    for i in range(len(batch)):
        for sims in (90, 40):
            search.begin(slot, batch.states[[i]], np.array([sims]), np.array([31 * i + 1]), noise=noise)
            roots = search.run(HashEvaluator(), slot)
        assert one(roots, 0) == one(expected, i)


def test_prefetching_needs_fewer_batches_for_equal_results(batch):
    plain, slots = begin(batch, 64)
    ahead = PuctSearch(batch.board, 2, len(batch), DEFAULT, parallel_leaves=True)
    ahead.begin(slots, batch.states, np.full(len(batch), 64), 31 * slots + 1, noise=False)
    expected, roots = plain.run(HashEvaluator(), slots), ahead.run(HashEvaluator(), slots)
    assert [one(roots, i) for i in slots] == [one(expected, i) for i in slots]
    assert ahead.counters.batches < 0.75 * plain.counters.batches


def test_a_longer_search_may_begin_while_others_wait_for_evaluations(batch):
    search, slots = begin(batch, 40)
    for _ in range(5):
        search.feed_evaluation(HashEvaluator().evaluate(search.collect_positions(slots)))
    search.collect_positions(slots)
    evaluation = HashEvaluator().evaluate(search.collect_positions(slots))
    search.begin(slots[:1], batch.states[:1], np.array([300]), np.array([1]), noise=False)
    search.feed_evaluation(evaluation)
    roots, expected = search.run(HashEvaluator(), slots), run(batch, 40)
    assert [one(roots, i) for i in slots[1:]] == [one(expected, i) for i in slots[1:]]
    assert one(roots, 0) == one(run(batch.copy([0]), 300), 0)


@pytest.mark.parametrize("key", list(map(str, CONFIG_KEYS)))
def test_results_are_well_formed_in_every_game(key):
    batch = make_batch(key, np.concatenate([middle_states(key, 2, 1, 4), late_states(key, 3, 1)]))
    for sims in (0, 1, 24):
        roots = run(batch, sims, noise=True, evaluator=UniformEvaluator())
        assert roots.legal.ids.tolist() == batch.legal().ids.tolist()
        assert np.add.reduceat(roots.target, roots.legal.offsets[:-1]) == pytest.approx(1, abs=1e-4)
        assert roots.values.sum(1) == pytest.approx(1, abs=1e-4)
        assert all({roots.best[i], roots.drawn[i]} <= set(roots.legal[i]) for i in range(len(batch)))
        assert roots.distinct.max() <= (2 + 1.25 * sims if sims else 1)


@pytest.mark.parametrize("key", ["square8_2p", "hex8_3p", "square8_4p"])
def test_wins_within_the_turn_are_taken_without_help_from_the_evaluator(key):
    batch = make_batch(key, choices_of(sample_positions(key, 6, 30)))
    batch = batch.copy(np.flatnonzero(has_win(batch)))
    agents, after = batch.agent_of_seat[np.arange(len(batch)), batch.mover - 1], finish_turns(batch, 256)
    assert after.over.all()
    assert winners(after).tolist() == agents.tolist()
    assert (run(batch, 256).values[np.arange(len(batch)), agents - 1] == 1).all()
    assert not finish_turns(batch, 16, replace(DEFAULT, solver_effort=0)).over.all()


def test_a_decision_that_lets_the_opponent_win_is_avoided():
    games = make_batch("square8_2p", choices_of(sample_positions("square8_2p", 20, 100)))
    rows = []
    for row in np.flatnonzero((games.states[:, at.PHASE] == at.MOVEMENT) & ~has_win(games)):
        children, _ = expand(games.copy([row]))
        is_reply, wins = ~children.over & (children.mover != games.mover[row]), has_win(children)
        if (is_reply & wins).mean() > 0.5 and (is_reply & ~wins).any():
            rows.append(row)
    assert len(rows) >= 10
    assert not has_win(finish_turns(games.copy(rows), 256)).any()
    assert has_win(finish_turns(games.copy(rows), 64, replace(DEFAULT, solver_effort=0))).mean() > 0.3


def test_the_next_search_reuses_the_subtree_of_the_played_decision():
    batch = make_batch("hex8_2p", middle_states("hex8_2p", 16, 1, 16))
    search, slots = begin(batch, 64, THOROUGH)
    best = search.run(HashEvaluator(), slots).best
    subtrees = sum(search.root_branches(slot)[best[slot]].visits for slot in slots)
    batch.apply(best)
    batch.advance()
    before = search.counters.cached
    search.begin(slots, batch.states, np.full(len(slots), 64), slots + 1, noise=False)
    search.run(HashEvaluator(), slots)
    assert search.counters.cached - before > 0.75 * subtrees


def test_transpositions_share_a_node():
    batch = make_batch("hex8_3p", choices_of(sample_positions("hex8_3p", 10, 100)))
    batch = batch.copy(np.flatnonzero(batch.states[:, at.PHASE] == at.TERRITORY_PHASE))
    search, slots = begin(batch, 64, THOROUGH)
    roots = search.run(UniformEvaluator(), slots)
    edges_to_nodes = (search._trees["edge"][:, :, gr.CHILD] > gr.ROOT).sum(1)
    assert (edges_to_nodes > roots.distinct - 1).any()
    # The array of edges has room for one per descent.
    assert (search._slot[:, gr.EDGES] <= np.add.reduceat(roots.visits, roots.legal.offsets[:-1])).all()


def test_early_stopping_saves_simulations(batch):
    assert run(batch, 64).distinct.sum() < 0.95 * run(batch, 64, THOROUGH).distinct.sum()


def test_the_root_width_follows_the_budget():
    start, greedy = GameBatch.start("hex8_2p", 1), PuctSettings(c_puct=0, root_width=0.25, early_stop=0)
    widths = [np.count_nonzero(run(start, sims, greedy, evaluator=UniformEvaluator()).visits) for sims in (8, 32, 256)]
    assert widths == [2, 8, 16]


def test_a_lower_target_weight_stays_closer_to_the_policy():
    batch = make_batch("hex8_2p", middle_states("hex8_2p", 8, 1, 8))
    none, soft, sharp = (run(batch, 16, replace(DEFAULT, target_weight=weight)).surprise for weight in (0, 5, 100))
    assert none == pytest.approx(0, abs=1e-4)
    assert 0.001 < soft.mean() < sharp.mean()


def test_a_restricted_root_visits_only_the_allowed_decisions(batch):
    search, slots = begin(batch, 32)
    allowed = [batch.legal()[slot][-2:].tolist() for slot in slots]
    for slot in slots:
        search.restrict_root(int(slot), dict.fromkeys(allowed[slot], 0.0))
    roots = search.run(HashEvaluator(), slots)
    assert all({roots.best[slot], *search.root_branches(slot)} <= set(allowed[slot]) for slot in slots)


def test_a_stopped_search_has_a_result_with_legal_lines(batch):
    search, slots = begin(batch, 1000)
    for _ in range(20):
        search.feed_evaluation(HashEvaluator().evaluate(search.collect_positions(slots)))
    with pytest.raises(RulesError, match="only after it has finished"):
        search.roots(slots)
    search.stop(slots)
    assert search.roots(slots).distinct.max() < 100
    for slot in slots:
        for branch in search.root_branches(slot).values():
            game = batch.copy([slot])
            for decision in branch.line:
                game.apply([decision])
                game.advance()


@pytest.mark.parametrize("change", [{"c_puct": -1}, {"policy_temperature": 0}, {"solver_effort": float("nan")}])
def test_settings_out_of_range_are_refused(change):
    with pytest.raises(RulesError, match=f"{next(iter(change))} must be between"):
        PuctSettings(**change)


def test_an_unknown_version_is_refused():
    with pytest.raises(RulesError, match="choose 1 or 2"):
        default_settings(3)
