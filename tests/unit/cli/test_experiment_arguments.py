"""What people type for `ringrift experiment`."""

import pytest
import typer

from p2p.cli.experiment.request import build_request, expand_variants
from ringrift_core.config.environment import ConfigError


def test_each_combination_of_values_is_a_variant():
    assert expand_variants(["a = 0.1, 0.2", "b=x", "a=3"]) == [{"a": a, "b": "x"} for a in ("0.1", "0.2", "3")]
    assert expand_variants(["a=0,0.01"]) == [{"a": "0"}, {"a": "0.01"}]


@pytest.mark.parametrize("typed", [["a"], ["a=0,003"], ["a=1,b=2"], ["a=1,2,3", "b=1,2,3"]])
def test_unclear_or_too_many_variants_are_refused(typed):
    with pytest.raises(typer.BadParameter):
        expand_variants(typed)


@pytest.mark.parametrize("share", ["25%", "25 %", "25", "0.25"])
@pytest.mark.parametrize("budget", ["90m", "1H 30m", "1.5h"])
def test_shares_and_budgets(share, budget):
    request = build_request(share, budget)
    assert (request.share, request.budget_s) == (0.25, 5400)


@pytest.mark.parametrize("share", ["0", "101%", "nan", "half"])
def test_a_bad_share_is_refused(share):
    with pytest.raises(typer.BadParameter, match="1% to 100%"):
        build_request(share, None)


def test_a_per_node_setting_is_refused_before_its_value_is_sent():
    with pytest.raises(ConfigError, match="per-node"):
        expand_variants(["notify.url=secret"])


def test_a_value_needs_a_key():
    with pytest.raises(typer.BadParameter, match="KEY=VALUE"):
        expand_variants(["=1"])


def test_a_share_of_one_is_the_whole_cluster_unless_it_is_a_percentage():
    assert build_request("1", None).share == 1
    assert build_request("1%", None).share == 0.01


def test_an_option_that_is_out_of_range_is_named():
    with pytest.raises(typer.BadParameter, match=r"^games: "):
        build_request(None, None, games=1)
