"""The law of the simulated nets follows from the measured ones."""

from dataclasses import astuple
from math import inf

import pytest

from benchmarks.scaling_law import RatedNet, ScalingLaw, fit_law
from tests.sim.cluster.sized_strengths import FITTED, REPORT


def test_a_known_law_is_recovered():
    law = ScalingLaw(size_elo=400, size_slope=110, samples_elo=-200, samples_slope=150)
    nets = [
        RatedNet(size, 16, None, samples, law.elo(size, samples), 20)
        for size in ("1x16", "nano")
        for samples in (10**6, 10**7, 10**8)
    ]
    assert astuple(fit_law(nets)[0]) == pytest.approx(astuple(law), abs=0.2)


def test_the_samples_of_an_elo_can_be_computed_below_the_ceiling():
    assert FITTED.samples_to_reach("micro", FITTED.elo("micro", 3e6)) == pytest.approx(3e6)
    assert FITTED.samples_to_reach("micro", FITTED.ceiling("micro")) == inf
    assert FITTED.samples_to_reach("micro", -inf) == 0


def test_the_simulator_is_within_three_standard_errors_of_each_fitted_net():
    nets = [net for net in REPORT["nets"] if net["sims"] == 16]
    assert len({net["size"] for net in nets}) >= 3
    for net in nets:
        assert FITTED.elo(net["size"], net["samples"]) == pytest.approx(net["elo"], abs=3 * net["elo_error"])
