"""When nets are tried in a larger size, and what a person may ask for."""

import pytest

from managers.deciders.learning.growth import (
    STALLED_SAMPLES,
    choose_net_sizes,
    relative_step_cost,
    validate_larger_size,
)
from managers.state.commands import Complete, Fail
from managers.state.records.learners import Learner, NetRecord, Reign
from managers.state.records.tasks import TrainingOutcome
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, StateBuilder, training
from tests.support.builders.settings import build_settings


def net(size: str, waits: float = 0.0, number: int = 1) -> NetRecord:
    """The child of net `number - 1`, with `waits` times the samples that a contest waits for."""
    return NetRecord(
        sha256=f"{number:064x}", size_bytes=1, arch=size, version=1,
        parent=f"{number - 1:064x}", at=1.0, samples_total=int(waits * STALLED_SAMPLES), evaluations=0, job="t",
    )  # fmt: skip


def lineage(**waits_by_size: list[float]) -> list[NetRecord]:
    each = [(size, waits) for size, series in waits_by_size.items() for waits in series]
    return [net(*it, number) for number, it in enumerate(each, 1)]


def size_of_next(nets, champions=(), *, how="gate", asked="auto", cluster=None, games=(GAME,)):
    reigns = tuple(
        Reign(sha256=it.sha256, seq=1, at=0.0, kind=how, replaced=None, evidence=None, reason="") for it in champions
    )
    learner = Learner(game=GAME, nets={it.sha256: it for it in nets}, reigns=reigns)
    state = (cluster or StateBuilder("a")).state.model_copy(update={"learners": {GAME: learner}})
    sizes = choose_net_sizes(state, GAME, nets[-1], build_settings(*games, training={"size": asked}))
    return sizes if sizes.rival_size else sizes.size


@pytest.mark.parametrize(
    ("size", "waits", "wanted"),
    [
        ("nano", [0.5, 0.9, 1.4], None),
        ("nano", [0.5, 1.4, 1.6], ("nano", "micro")),
        ("small", [0.5, 1.7, 1.8], ("small", "base")),
        ("huge", [0.5, 1.4, 1.6], None),
        ("1x16", [0.5, 0.6, 0.7], None),
        ("1x16", [0.5, 0.6, 0.75], ("1x16", "nano")),  # with 22 % of the weights of nano
    ],
)
def test_two_sizes_compete_when_many_samples_have_made_no_champion(size, waits, wanted):
    nets = lineage(**{size: waits})
    assert size_of_next(nets, nets[:1]) == wanted


@pytest.mark.parametrize(
    ("games", "gpus", "rest_s"), [((GAME,), 0, 600), ((GAME, OTHER_GAME), 0, 1500), ((GAME, OTHER_GAME), 4, 600)]
)
def test_contests_take_a_third_of_the_time_at_most(games, gpus, rest_s):
    cluster = StateBuilder("a")
    cluster.join(gpus=gpus)
    job = cluster.enqueue(training().model_copy(update={"size": "nano", "rival_size": "micro"}))
    fence = cluster.start_job(job)
    cluster.advance(300)
    made = TrainingOutcome(candidate=A, size_bytes=1, version=1, steps=1, samples_total=1, rows=1, evaluations=0)
    cluster.do(Complete(job=job, fence=fence, outcome=made))
    first, last = lineage(nano=[0, 2])
    for after_s, wanted in ((rest_s - 10, None), (rest_s + 10, ("nano", "micro"))):
        nets = [first, last.model_copy(update={"at": cluster.now + after_s})]
        assert size_of_next(nets, cluster=cluster, games=games) == wanted


def test_a_contest_that_failed_at_once_is_not_repeated_soon():
    cluster = StateBuilder("a")
    cluster.join()
    job = cluster.enqueue(training().model_copy(update={"size": "nano", "rival_size": "micro"}))
    while job in cluster.state.jobs.active:
        cluster.advance(600)
        cluster.do(Fail(job=job, fence=cluster.start_job(job), reason="not enough memory"))
    first, last = lineage(nano=[0, 2])
    for after_s, wanted in ((3500, None), (3700, ("nano", "micro"))):
        assert size_of_next([first, last.model_copy(update={"at": cluster.now + after_s})], cluster=cluster) == wanted


def test_a_net_that_still_improves_has_no_contest():
    nets = lineage(nano=[0.5, 1.4, 1.6])
    assert size_of_next(nets, nets[:2]) is None
    assert size_of_next(nets, nets) is None


def test_champions_without_a_gauntlet_or_from_other_parents_show_no_gain():
    nets, other = lineage(nano=[0, 1.1]), net("nano", 50, 9)
    assert size_of_next(nets, nets, how="manual") == ("nano", "micro")
    assert size_of_next([other, *nets], [other]) == ("nano", "micro")


@pytest.mark.parametrize("smaller", [3, 9])  # a net that was kept between contests has fewer samples than its parent
@pytest.mark.parametrize(("waits", "wanted"), [([3.5, 4.4], None), ([3.5, 4.6], ("micro", "small"))])
def test_the_wait_begins_again_with_a_larger_net(smaller, waits, wanted):
    nets = lineage(nano=[smaller], micro=waits)
    assert size_of_next(nets, nets[:1]) == wanted


def test_a_net_from_elsewhere_is_trained_as_it_is():
    assert size_of_next(lineage(nano=[1.1])) is None


def test_nets_that_name_each_other_as_parents_get_an_answer():
    first, second = lineage(nano=[0.9, 1.1])
    assert size_of_next([first.model_copy(update={"parent": second.sha256}), second]) is None


def test_a_net_grows_to_the_size_in_the_settings_and_never_shrinks():
    assert size_of_next([net("nano")], asked="small") == "small"
    assert size_of_next([net("small")], asked="small") is None
    assert size_of_next([net("base")], asked="small") is None


def test_a_size_that_a_person_asks_for_is_a_larger_one():
    assert validate_larger_size(GAME, net("nano"), "base") == "base"
    with pytest.raises(RulesError, match=r"hex8_2p is large: it can grow to huge"):
        validate_larger_size(GAME, net("large"), "nano")
    with pytest.raises(RulesError, match=r"hex8_2p is huge: it has the largest size"):
        validate_larger_size(GAME, net("huge"), "tiny")


def test_a_run_takes_as_long_as_the_nets_that_it_trains():
    as_it_is, grown, both = (
        relative_step_cost(GAME, net("nano"), *sizes) for sizes in ([None], ["micro"], ["nano", "micro"])
    )
    assert as_it_is == 1
    assert 3 < grown < 7
    assert both == pytest.approx(1 + grown)
    assert (
        2 < relative_step_cost(GAME, net("1x16"), "nano") < 3
    )  # as measured, although it has 13 times the multiplications


@pytest.mark.parametrize(
    ("gpus", "waits", "wanted"), [(5, [3.9, 4.1], ("nano", "micro")), (5, [2.9, 3.1], None), (1, [3.9, 4.1], None)]
)
def test_with_machines_to_spare_a_net_that_still_improves_has_a_contest_at_each_doubling(gpus, waits, wanted):
    cluster, nets = StateBuilder("a"), lineage(nano=waits)
    for node in "ab":
        cluster.join(node, gpus=gpus)
    assert size_of_next(nets, nets, cluster=cluster) == wanted


@pytest.mark.parametrize(("waits", "wanted"), [([0.85, 0.9], ("1x16", "nano")), ([0.8, 0.85], None)])
def test_a_net_below_the_first_size_has_a_contest_at_each_doubling_on_one_machine(waits, wanted):
    nets = lineage(**{"1x16": waits})  # four of its own waits are 0.88 of those of nano
    assert size_of_next(nets, nets) == wanted
