"""When nets grow, up to which size, and what a person may ask for."""

import pytest

from managers.deciders.learning import growth
from managers.deciders.learning.growth import RETRY_S, SAMPLES_TO_REACH, next_size
from managers.deciders.learning.training_coordinator import TrainingCoordinator
from ringrift_core.config.net_sizes import NAMED_SIZES
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, training, training_outcome
from tests.support.builders.settings import build_settings
from tests.tidy import ROOT

BATCH = 1000
MILLION = 1_000_000
PLENTY = max(SAMPLES_TO_REACH.values())


class GrowingCluster(StateBuilder):
    """One machine that has trained a net. Every net claims PLENTY samples, like the child of a bundled net."""

    def __init__(self, size="nano", samples=BATCH, *, gpus=1, game=GAME):
        super().__init__("a")
        self.game = game
        self.join(gpus=gpus)
        self.count_games(MILLION, game=game)
        self.train(size, samples)

    @property
    def net(self):
        learner = self.learner(self.game)
        return learner.nets[learner.current]

    def train(self, size, samples):
        learner = self.learner(self.game)
        steps = samples // BATCH
        task = training(self.game, learner.current).model_copy(update={"steps": steps, "batch": BATCH})
        outcome = training_outcome(digest(len(learner.nets) + 1), samples=PLENTY)
        self.complete(self.enqueue(task), outcome.model_copy(update={"arch": size, "steps": steps}))

    def size_of_next_run(self, configured="auto", *, has_gpu=True):
        coordinator = TrainingCoordinator(build_settings(self.game, training={"size": configured}))
        task = coordinator.training_task(self.state, self.game, has_gpu=has_gpu)
        assert task.rival_size is None
        return task.size


@pytest.fixture
def levelled_off(monkeypatch):
    monkeypatch.setattr(growth, "has_levelled_off", lambda _learner: True)


@pytest.mark.parametrize(
    ("size", "larger_size", "gpus"), [("1x16", "nano", 0), ("nano", "micro", 0), ("micro", "small", 1)]
)
def test_a_net_grows_after_enough_samples(size, larger_size, gpus):
    cluster = GrowingCluster(size, SAMPLES_TO_REACH[larger_size] - BATCH, gpus=gpus)
    assert cluster.size_of_next_run() is None
    cluster.train(size, BATCH)
    assert cluster.size_of_next_run() == larger_size


def test_samples_from_elsewhere_do_not_count():
    cluster = GrowingCluster()
    assert cluster.net.samples_total == PLENTY
    assert cluster.size_of_next_run() is None
    assert next_size(cluster.state, GAME, build_settings()) == "micro"


def test_the_count_begins_again_with_a_larger_net():
    cluster = GrowingCluster("nano", PLENTY)
    cluster.train("micro", MILLION)
    assert cluster.size_of_next_run() is None


def test_runs_that_the_history_has_dropped_still_count():
    cluster = GrowingCluster("nano", MILLION)
    for size in ("nano", "nano", "nano", "micro"):
        cluster.train(size, MILLION)
    learner = cluster.learner(GAME)
    thinned = learner.model_copy(update={"history": (learner.history[0], *learner.history[3:])})
    assert growth.count_trained_samples(thinned, "nano") == 4 * MILLION
    assert growth.count_trained_samples(thinned, "micro") == MILLION


@pytest.mark.usefixtures("levelled_off")
@pytest.mark.parametrize(("gpus", "millions", "wanted"), [(1, 1, "micro"), (0, 9, None), (0, 10, "micro")])
def test_a_net_that_has_levelled_off_grows_early_but_on_cpus_only_after_half_of_the_samples(gpus, millions, wanted):
    cluster = GrowingCluster("nano", millions * MILLION, gpus=gpus)
    assert cluster.size_of_next_run() == next_size(cluster.state, GAME, build_settings()) == wanted


@pytest.mark.usefixtures("levelled_off")
@pytest.mark.parametrize(
    ("game", "size", "gpus"),
    [
        ("hexagonal_2p", "small", 1),
        (GAME, "large", 1),
        (GAME, "huge", 1),
        (GAME, "micro", 0),
        ("square19_4p", "nano", 0),
    ],
)
def test_a_net_stays_within_what_can_be_served_and_trained(game, size, gpus):
    cluster = GrowingCluster(size, PLENTY, gpus=gpus, game=game)
    assert cluster.size_of_next_run() is None
    assert next_size(cluster.state, game, build_settings(game)) is None


def test_a_gpu_that_is_not_usable_allows_no_larger_net():
    cluster = GrowingCluster("micro", PLENTY)
    assert cluster.size_of_next_run() == "small"
    assert cluster.size_of_next_run(has_gpu=False) is None


@pytest.mark.parametrize("board", ["square8", "hex8", "square19", "hexagonal"])
def test_the_docs_state_the_limits_of_each_board(board):
    page = (ROOT / "docs/design/training.md").read_text("utf-8")
    for game in (f"{board}_2p", f"{board}_4p"):
        servable_sizes = [size for size in NAMED_SIZES if growth.can_serve(game, size)]
        cpu_sizes = [size for size in servable_sizes if growth.can_train_on_cpu(game, size)]
        assert f"| {board} | {servable_sizes[-1]} | {cpu_sizes[-1]} |" in page


@pytest.mark.parametrize(("failed_size", "wanted"), [("micro", None), (None, "micro")])
def test_only_a_failed_attempt_to_grow_postpones_the_next_one(failed_size, wanted):
    cluster = GrowingCluster("nano", PLENTY)
    cluster.fail_job(cluster.enqueue(training(parent=cluster.net.sha256).model_copy(update={"size": failed_size})))
    cluster.train("nano", BATCH)
    assert cluster.size_of_next_run() == wanted
    cluster.advance(RETRY_S + 1)
    cluster.train("nano", BATCH)
    assert cluster.size_of_next_run() == "micro"


@pytest.mark.parametrize(("size", "wanted"), [("nano", "small"), ("small", None), ("base", None)])
def test_a_net_grows_to_the_size_in_the_settings_even_on_cpus_and_never_shrinks(size, wanted):
    assert GrowingCluster(size, PLENTY, gpus=0).size_of_next_run("small") == wanted


def test_there_is_no_next_size_with_a_fixed_size_or_without_a_net():
    assert next_size(GrowingCluster().state, GAME, build_settings(training={"size": "nano"})) is None
    assert next_size(StateBuilder("a").state, GAME, build_settings()) is None


def test_a_size_that_a_person_asks_for_is_a_larger_one():
    assert growth.validate_larger_size(GAME, GrowingCluster("nano").net, "base") == "base"
    with pytest.raises(RulesError, match=r"hex8_2p is large: it can grow to huge"):
        growth.validate_larger_size(GAME, GrowingCluster("large").net, "nano")
    with pytest.raises(RulesError, match=r"hex8_2p is huge: it has the largest size"):
        growth.validate_larger_size(GAME, GrowingCluster("huge").net, "tiny")


def test_a_step_of_a_larger_net_takes_longer():
    nano = GrowingCluster("nano").net
    assert growth.relative_step_cost(GAME, nano, None) == 1
    assert 3 < growth.relative_step_cost(GAME, nano, "micro") < 7
    # As measured, although nano has 13 times the multiplications.
    assert 2 < growth.relative_step_cost(GAME, GrowingCluster("1x16").net, "nano") < 3
