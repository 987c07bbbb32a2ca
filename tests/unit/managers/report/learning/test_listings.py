"""Finding and listing nets, and the games behind their ratings."""

import pytest

from managers.report.learning.listings import NetIndex, list_elo_rows, rated_digests
from managers.state.records.learners import NetStatus
from ringrift_core.registry.model_registry import ModelRegistry
from tests.support.builders.cluster_state import (
    GAME,
    HEURISTIC,
    NETS,
    OTHER_GAME,
    A,
    B,
    C,
    canary,
    canary_outcome,
    gauntlet_outcome,
    rating,
)
from tests.unit.managers.deciders.snapshots import make_ended_job, make_gauntlet, make_learner, make_net, make_state

D, E = NETS[3:5]


@pytest.fixture
def index(tmp_path):
    nets = [
        make_net(net, version=number, at=number, status=NetStatus.NOT_PASSED)
        for number, net in enumerate((A, B, C, D), 1)
    ]
    nets[1] = nets[1].model_copy(update={"name": "Keeper", "note": "good opening", "reason": "it lost"})
    state = make_state(make_learner(*nets, champions=[A]), make_learner(make_net(E, version=9, at=9), game=OTHER_GAME))
    return NetIndex(state, ModelRegistry(tmp_path), (GAME, OTHER_GAME))


@pytest.mark.parametrize(
    ("game", "text", "nets"),
    [
        (OTHER_GAME, None, [E]),
        (None, "keep OPENING", [B]),
        (None, "hex8_2p v3", [C]),
        (None, "cccc", [C]),
        (None, "ccc", []),
        (None, "champion", [A]),
        (None, "good ending", []),
    ],
)
def test_a_search_matches_all_its_words(index, game, text, nets):
    assert [net.sha256 for net in index.search(game, text)] == nets


def test_a_limit_never_hides_named_current_or_champion_nets(index, monkeypatch):
    def list_nets(limit):
        return [row.sha256 for row in index.build_listing(index.nets, limit)]

    assert list_nets(3) == [E, D, C, B, A]
    assert list_nets(1) == [E, D, B, A]
    monkeypatch.setattr("managers.report.learning.listings.MODELS_MAX", 4)
    assert list_nets(3) == [E, D, B, A]


def test_a_net_without_a_local_file_is_described_from_the_state(index):
    row = index.build_row(index.search(text="keeper")[0])
    assert (row.name, row.note, row.status, row.reason, row.path, row.reigns) == (
        "Keeper",
        "good opening",
        NetStatus.NOT_PASSED,
        "it lost",
        None,
        (),
    )


def test_old_ratings_count_the_games_of_gauntlets_and_canaries_for_both_sides():
    gauntlets = [make_ended_job(make_gauntlet(A, game=game), outcome=gauntlet_outcome()) for game in (GAME, OTHER_GAME)]
    learner = make_learner(make_net(), ratings=(rating(A), rating(HEURISTIC)))
    state = make_state(learner, *gauntlets, make_ended_job(canary(A), outcome=canary_outcome()))
    assert [row.games for row in list_elo_rows(state, GAME)] == [46, 46]
    assert rated_digests(learner) == {A, HEURISTIC}
