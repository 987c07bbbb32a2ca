"""The budget: samples per row ever made, counted along the ancestors."""

import hashlib
from dataclasses import asdict

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.training.sample_reuse import (
    RECORDED_SHARDS_MAX,
    ShardDraws,
    plan_training_steps,
    spent_sample_budget,
)


def steps(**changes) -> int:
    given = {"rows_total": 10_000, "window": 10_000, "samples_before": 0, "batch": 100, "passes": 4.0, "wanted": 0}
    return plan_training_steps(**{**given, **changes})


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, 200),  # twice over the window
        ({"window": 5_000}, 100),
        ({"samples_before": 20_000}, 200),
        ({"samples_before": 30_000}, 100),  # what is left of 40,000
        ({"samples_before": 39_900}, 1),
        ({"passes": 1.0}, 100),
        ({"passes": 0.015}, 1),
        ({"wanted": 400}, 400),  # all that is allowed
        ({"wanted": 1}, 1),
        ({"samples_before": 39_800, "wanted": 2}, 2),
        ({"window": 30}, 1),  # never none
        ({"samples_before": 50_000, "passes": 8.0}, 200),
        ({"rows_total": 100, "window": 100, "batch": 64}, 3),
    ],
)
def test_a_run_makes_as_many_steps_as_the_rows_allow(changes, expected):
    assert steps(**changes) == expected


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (
            {"wanted": 401},
            "10000 rows allow 400 more steps at batch size 100: .* ancestors have already seen 0 samples",
        ),
        ({"samples_before": 39_901}, "10000 rows allow 0 more steps at batch size 100: .* seen 39901 samples"),
        ({"samples_before": 40_000}, "allow 0 more steps"),
        ({"samples_before": 40_000, "passes": 1.0}, "allow 0 more steps"),  # drawn when the limit was higher
        (
            {"rows_total": 20, "window": 20},
            r"20 rows allow 0 more steps at batch size 100: .*\(limit: 4 passes per row\); play new games first",
        ),
        ({"passes": 0.5, "wanted": 51}, r"\(limit: 0.5 passes per row\); play new games first, or raise --passes"),
    ],
)
def test_a_run_that_would_wear_the_rows_out_is_refused_with_what_to_do(changes, message):
    with pytest.raises(RulesError, match=message):
        steps(**changes)


def test_a_chain_of_short_runs_gets_no_more_than_one_long_run():
    made = 0
    for _ in range(100):
        try:
            made += steps(samples_before=100 * made, wanted=7)
        except RulesError:
            break
    assert made == 399  # 57 runs of 7, of the 400 steps that one run gets


def test_in_a_cluster_more_draws_than_its_rows_ever_allowed_were_made_elsewhere():
    assert [spent_sample_budget(draws, 10_000, passes=1.0) for draws in (40_000, 40_001)] == [40_000, 0]


def test_draws_are_counted_by_shard_along_a_lineage():
    first = ShardDraws().add_run(400, {"a": 100, "b": 300})
    second = ShardDraws.parse(asdict(first)).add_run(100, {"b": 300, "c": 300})
    assert [second.count_from(set(names)) for names in ("a", "b", "c", "abc", "d")] == [100, 350, 50, 500, 0]


def test_a_long_lineage_keeps_a_sample_of_its_shards():
    names = [hashlib.sha256(str(number).encode()).hexdigest()[:16] for number in range(5000)]
    record = ShardDraws()
    for first in range(0, 4000, 1000):
        record = record.add_run(100_000, dict.fromkeys(names[first : first + 1000], 50))
    assert len(record.by_shard) == RECORDED_SHARDS_MAX
    assert (record.count_from(set(names)), record.count_from(set(names[4000:]))) == (400_000, 0)
    assert record.count_from(set(names[:1000])) == pytest.approx(100_000, rel=0.25)


@pytest.mark.parametrize("stored", [None, 5, {"total": -1, "by_shard": {"a": 1}}, {"total": 5, "by_shard": {"a": "5"}}])
def test_a_net_without_a_valid_record_has_used_no_shard(stored):
    assert ShardDraws.parse(stored).count_from({"a"}) == 0
