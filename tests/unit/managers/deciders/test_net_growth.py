"""When nets are tried in a larger size, and what a person may ask for."""

import pytest

from managers.deciders.net_growth import SAMPLES_LEAST, larger_size, next_size, run_cost
from managers.state.learners import Learner, NetRecord
from ringrift_core.errors import RulesError
from ringrift_core.nn.net_size import WEIGHT_BYTES, weights_of
from tests.commanded import GAME, OTHER_GAME, A, B, C
from tests.game_settings import settings_of


def net(size: str, at: float = 0.0, samples: int = SAMPLES_LEAST, parent: str | None = A) -> NetRecord:
    return NetRecord(
        sha256=B if parent else A, size_bytes=WEIGHT_BYTES * weights_of(GAME, size), version=1, parent=parent, at=at,
        samples_total=samples, evaluations=0, job="t",
    )  # fmt: skip


def size_of_next(present: NetRecord, *, parent_at=0.0, games=(GAME,), asked="auto", on_gpu=True) -> str | None:
    learner = Learner(game=GAME, nets={A: net("nano", parent_at, parent=None)})
    return next_size(learner, present, settings_of(*games, training={"size": asked}), on_gpu=on_gpu)


@pytest.mark.parametrize(
    ("before", "at", "size", "wanted"),
    [
        (2690, 2710, "nano", "nano or micro"),
        (2710, 2800, "nano", None),
        (2690, 2710, "small", "small or base"),
        (2690, 2710, "huge", None),
    ],
)
def test_the_first_run_in_45_minutes_lets_two_sizes_compete(before, at, size, wanted):
    assert size_of_next(net(size, at), parent_at=before) == wanted


def test_contests_are_rare_where_nets_compute_on_cores():
    assert size_of_next(net("nano", 2710), parent_at=2690, on_gpu=False) is None
    assert size_of_next(net("nano", 6 * 3600 + 10), parent_at=6 * 3600 - 10, on_gpu=False) == "nano or micro"


def test_configurations_share_the_time_for_contests():
    assert size_of_next(net("nano", 2710), parent_at=2690, games=(GAME, OTHER_GAME)) is None
    assert size_of_next(net("nano", 5410), parent_at=5390, games=(GAME, OTHER_GAME)) == "nano or micro"


def test_a_young_net_and_one_from_elsewhere_are_trained_as_they_are():
    assert size_of_next(net("nano", 2710, samples=SAMPLES_LEAST - 1), parent_at=2690) is None
    assert size_of_next(net("nano", 2710, parent=C), parent_at=2690) is None


def test_a_net_grows_to_the_size_in_the_settings_and_never_shrinks():
    assert size_of_next(net("nano"), asked="small") == "small"
    assert size_of_next(net("small"), asked="small") is None
    assert size_of_next(net("base"), asked="small") is None


def test_a_size_that_a_person_asks_for_is_a_larger_one():
    assert larger_size(GAME, net("nano"), "base") == "base"
    with pytest.raises(RulesError, match=r"hex8_2p is large: it can grow to huge"):
        larger_size(GAME, net("large"), "nano")
    with pytest.raises(RulesError, match=r"hex8_2p is huge: it has the largest size"):
        larger_size(GAME, net("huge"), "tiny")


def test_a_run_takes_as_long_as_the_nets_that_it_trains():
    as_it_is, grown, both = (run_cost(GAME, net("nano"), size) for size in (None, "micro", "nano or micro"))
    assert as_it_is == 1
    assert 3 < grown < 7
    assert both == pytest.approx(1 + grown)
