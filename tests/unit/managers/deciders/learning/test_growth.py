"""When nets grow, up to which size, and what a person may ask for."""

import pytest

from managers.deciders.learning import growth
from managers.deciders.learning.growth import DRAWS_TO_REACH
from managers.deciders.scheduling.training_coordinator import GROWTH_RETRY_S, TrainingCoordinator
from ringrift_core.config.net_sizes import NAMED_SIZES
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, training, training_outcome
from tests.support.builders.settings import build_settings
from tests.tidy import ROOT

PLENTY = max(DRAWS_TO_REACH.values())


class GrowingCluster(StateBuilder):
    """One machine that has trained a net."""

    def __init__(self, size="nano", draws=PLENTY, *, game=GAME):
        super().__init__("a")
        self.game = game
        self.join()
        self.count_games(100_000, game=game)
        self.train(size, draws)

    @property
    def net(self):
        learner = self.learner(self.game)
        return learner.nets[learner.current]

    def train(self, size, draws=PLENTY):
        learner = self.learner(self.game)
        outcome = training_outcome(digest(len(learner.nets) + 1), samples=draws)
        self.complete(self.enqueue(training(self.game, learner.current)), outcome.model_copy(update={"arch": size}))

    def size_of_next_run(self, configured="auto"):
        coordinator = TrainingCoordinator(build_settings(self.game, training={"size": configured}))
        return coordinator.training_task(self.state, self.game).size


@pytest.mark.parametrize(("size", "larger_size"), [("1x16", "nano"), ("nano", "micro"), ("micro", "small")])
def test_a_net_grows_after_enough_draws(size, larger_size):
    cluster = GrowingCluster(size, DRAWS_TO_REACH[larger_size] - 1)
    assert cluster.size_of_next_run() is None
    cluster.train(size, DRAWS_TO_REACH[larger_size])
    assert cluster.size_of_next_run() == larger_size


@pytest.mark.parametrize(("game", "size"), [("hexagonal_2p", "small"), (GAME, "large"), (GAME, "huge")])
def test_a_net_stays_within_what_can_be_served(game, size):
    assert GrowingCluster(size, game=game).size_of_next_run() is None


@pytest.mark.parametrize("board", ["square8", "hex8", "square19", "hexagonal"])
def test_the_docs_state_the_limits_of_each_board(board):
    page = (ROOT / "docs/design/training.md").read_text("utf-8")
    for game in (f"{board}_2p", f"{board}_4p"):
        servable_sizes = [size for size in NAMED_SIZES if growth.can_serve(game, size)]
        assert f"| {board} | {servable_sizes[-1]} |" in page


@pytest.mark.parametrize(("failed_size", "wanted"), [("micro", None), (None, "micro")])
def test_only_a_failed_attempt_to_grow_postpones_the_next_one(failed_size, wanted):
    cluster = GrowingCluster()
    cluster.fail_job(cluster.enqueue(training(parent=cluster.net.sha256).model_copy(update={"size": failed_size})))
    assert cluster.size_of_next_run() is None
    cluster.train("nano")
    assert cluster.size_of_next_run() == wanted
    cluster.advance(GROWTH_RETRY_S + 1)
    cluster.train("nano")
    assert cluster.size_of_next_run() == "micro"


@pytest.mark.parametrize(("size", "wanted"), [("nano", "small"), ("small", None), ("base", None)])
def test_a_net_grows_to_the_size_in_the_settings_and_never_shrinks(size, wanted):
    assert GrowingCluster(size).size_of_next_run("small") == wanted


def test_a_size_that_a_person_asks_for_is_a_larger_one():
    assert growth.validate_larger_size(GAME, GrowingCluster("nano").net, "base") == "base"
    with pytest.raises(RulesError, match=r"hex8_2p is large: it can grow to huge"):
        growth.validate_larger_size(GAME, GrowingCluster("large").net, "nano")
    with pytest.raises(RulesError, match=r"hex8_2p is huge: it has the largest size"):
        growth.validate_larger_size(GAME, GrowingCluster("huge").net, "tiny")
