"""When nets are tried in a larger size, and what a person may ask for."""

import pytest

from managers.deciders.net_growth import SAMPLES_LEAST, contest_cost, larger_size, next_size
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
        (3590, 3610, "nano", "nano or micro"),
        (3610, 3700, "nano", None),
        (3590, 3610, "small", "small or base"),
        (3590, 3610, "huge", None),
    ],
)
def test_the_first_run_of_an_hour_lets_two_sizes_compete(before, at, size, wanted):
    assert size_of_next(net(size, at), parent_at=before) == wanted


def test_contests_are_rare_where_nets_compute_on_cores():
    assert size_of_next(net("nano", 3610), parent_at=3590, on_gpu=False) is None
    assert size_of_next(net("nano", 6 * 3600 + 10), parent_at=6 * 3600 - 10, on_gpu=False) == "nano or micro"


def test_configurations_share_the_time_for_contests():
    assert size_of_next(net("nano", 3610), parent_at=3590, games=(GAME, OTHER_GAME)) is None
    assert size_of_next(net("nano", 7210), parent_at=7190, games=(GAME, OTHER_GAME)) == "nano or micro"


def test_a_young_net_and_one_from_elsewhere_are_trained_as_they_are():
    assert size_of_next(net("nano", 3610, samples=SAMPLES_LEAST - 1), parent_at=3590) is None
    assert size_of_next(net("nano", 3610, parent=C), parent_at=3590) is None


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


def test_a_contest_takes_as_long_as_both_nets():
    assert contest_cost(GAME, None) == contest_cost(GAME, "small") == 1
    assert 4 < contest_cost(GAME, "nano or micro") < 8
