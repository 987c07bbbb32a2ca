"""The budget: samples per row ever made, counted along the ancestors."""

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.training.sample_reuse import plan_training_steps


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
        ({"samples_before": 40_001}, 200),  # the rows never allowed so many: the net was trained elsewhere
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
