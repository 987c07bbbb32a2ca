"""Simulated nights of `rent --budget` with all twelve games: does the money follow the gains?

python -m tests.sim.budget_nights [--results FILE] [--curves flat endless] [--budgets 50] [--seeds 1] [--details]
    [--by-price]

Runs every case with one seed before the next seed, and exits with 1 if a target is missed. Nights that FILE already
holds are not run again.
"""

import argparse
import gc
import json
import logging
import sys
from collections.abc import Iterable, Iterator
from dataclasses import astuple, replace
from itertools import product
from math import inf
from pathlib import Path
from time import process_time

from managers.audit.valid_ratings import with_valid_ratings
from managers.deciders.learning.measured_gains import find_gains
from managers.machine.gpu_rates import RATES
from managers.rental import auto_scaling
from managers.rental.ledger import Ledger, RentalEndCause
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.traffic_costs import EXPECTED_GB_PER_HOUR, INSTALL_GB
from managers.state.records.rating_lookups import find_start_strength, list_strengths
from ringrift_core.evaluation.ratings.gains import GAIN_MIN_ELO, judge_gain
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import EXPERT_ELOS
from ringrift_core.units import GB
from tests.clouds.market import HOUR, SEARCH_ROWS_MAX
from tests.sim.cluster.learning_curves import CURVES, Experience
from tests.sim.cluster.night_figures import Figure, describe, list_cost_figures
from tests.sim.cluster.simulator import BEGAN_AT
from tests.sim.night import NightResult, Scenario, simulate

DEFAULT_CURVES = ("flat", "plateau", "after-growth", "endless", "one-game", "large-boards", "early-loss")
NULL_CURVES = ("flat", "circles")
NIGHT_H = 10.0
HOURS_MAX = 24.0  # a rental that should end by itself gets this long, so that the morning hides no waste
WASTED = "budget spent after the last real gain, %"
FALSE_GAINS = "champions that were shown as a gain without one"
CLEAR_GAIN_ELO = 75.0  # in three hours; about what two ratings on a small board can tell apart
PAUSED_EARLY = "games paused or ended while still gaining"
READ = "samples that a run has read, %"
READ_EARLY = "  those of the first two hours, %"
UNTESTED = "most untested training of a game, %"


def run_night(curve: str, budget: float, seed: int = 1, games: int = 12) -> NightResult:
    return simulate(Scenario(machines=0, hours=HOURS_MAX, seed=seed, games=games, curve=curve, budget=budget))


def rank_by_price(_ledger: Ledger, choices: Iterable[MatchedOffer]) -> list[MatchedOffer]:
    """The control for the ranking of offers: the cheapest first."""
    return sorted(choices, key=lambda choice: choice.price_with_traffic)


def measure_samples_per_dollar(night: NightResult) -> float:
    """Return the samples that rented machines have written, per dollar of the bill."""
    sim = night.fleet.sim
    rented = (node for node in sim.nodes.values() if node is not sim.owner)
    return sum(shard.rows for node in rented for shard in node.written) / night.fleet.bill()


def list_work_figures(night: NightResult) -> Iterator[Figure]:
    """What the rented GPUs did, and how much of it was read and tested."""
    sim = night.fleet.sim
    rented = [node for node in sim.nodes.values() if node is not sim.owner]
    bill = night.fleet.bill()
    selfplay_s = sum(node.selfplay_gpu_s for node in rented)
    training_s = sum(node.training_gpu_s for node in rented)
    rented_s = sum(machine.ended_at - machine.made_at for machine in night.fleet.market.every.values())
    yield Figure("samples per dollar, millions", measure_samples_per_dollar(night) / 1e6)
    yield Figure("GPUs busy with selfplay and training, %", 100 * (selfplay_s + training_s) / rented_s, least=90)
    played_s = sum(output.played_s for node in rented for output in node.disk.values())
    written_s = sum(shard.played_s for node in rented for shard in node.written)
    yield Figure("selfplay in games that were never finished, %", 100 * (1 - written_s / played_s), most=5)
    first_verdict_s = max(night.first_verdicts.get(game, inf) for game in sim.settings.games)
    yield Figure("minutes until every game has its first verdict", first_verdict_s / 60, most=60)
    traffic_bytes = sum(node.link.up.carried.total() + node.link.down.carried.total() for node in rented)
    running_gb = traffic_bytes / GB - INSTALL_GB * len(rented)
    gb_per_hour = running_gb / 2 / (rented_s / HOUR)
    yield Figure("traffic as a multiple of the forecast's", gb_per_hour / EXPECTED_GB_PER_HOUR, least=0.5, most=2)
    yield Figure(
        "positions evaluated per dollar, millions", sum(node.selfplay_positions for node in rented) / 1e6 / bill
    )

    shards = [shard for node in rented for shard in node.written]
    early_shards = [shard for shard in shards if shard.at <= BEGAN_AT + 2 * HOUR]
    for name, group in ((READ, shards), (READ_EARLY, early_shards)):
        read_samples = sum(shard.rows for shard in group if shard.draws)
        yield Figure(name, 100 * read_samples / sum(shard.rows for shard in group), least=90)
    yield Figure(UNTESTED, 100 * max(map(_measure_untested_share, sim.state.learners.values())), most=10)


def _measure_untested_share(learner) -> float:
    """Return the share of a game's training that came after its latest net with a verdict."""
    nets = [net for net in learner.nets.values() if net.job is not None]
    start = next(iter(learner.nets.values())).samples_total
    tested_samples = max((net.samples_total for net in nets if net.gauntlet is not None), default=start)
    return (nets[-1].samples_total - tested_samples) / (nets[-1].samples_total - start) if nets else 0.0


def list_gain_figures(night: NightResult) -> Iterator[Figure]:
    sim = night.fleet.sim
    budget = night.scenario.budget
    bill = night.fleet.bill()
    yield Figure("hours", sim.t / HOUR)
    yield Figure("most machines at a time", max(poll[1] for poll in night.polls))
    search_share = night.fleet.market.search_rows.total() / SEARCH_ROWS_MAX / max(1.0, sim.t / (NIGHT_H * HOUR))
    yield Figure("daily search quota used in ten hours, %", 100 * search_share, most=25)

    if night.scenario.curve == "endless":
        trained_games = {net.game for net in sim.world.experience.values()}
        yield Figure("games that trained", len(trained_games), least=night.scenario.games)
        yield Figure("budget spent within ten hours, %", 100 * _bill_at(night, NIGHT_H * HOUR) / budget, least=80)

    # The verdicts, and the spending that follows from them.
    learners = with_valid_ratings(sim.state).learners.values()
    if night.scenario.curve in NULL_CURVES:
        yield Figure(FALSE_GAINS, sum(map(_count_shown_gains, learners)))
    first_gain_at = min((gain.at for learner in learners for gain in find_gains(learner)), default=None)
    if first_gain_at is not None:
        hours = (sim.now() - first_gain_at) / HOUR
        yield Figure("hours from the first gain to the end", hours, most=11 if budget == 50 else inf)
    gained_t = max(_find_last_real_gain_t(night, game) for game in sim.settings.games)
    yield Figure(WASTED, 100 * (bill - _bill_at(night, gained_t)) / budget, most=40)
    end = night.fleet.renter.ledger.end
    if end is not None and end.cause is RentalEndCause.NO_GAINS:
        recent_elo = max(_measure_recent_gain(night, game, end.at - 3 * HOUR) for game in sim.settings.games)
        yield Figure("true gain of a game in the last three hours, Elo", recent_elo, most=CLEAR_GAIN_ELO)

    early_count = sum(_is_still_gaining(night, game, net) for game, net in night.paused_nets.items())
    yield Figure(PAUSED_EARLY, early_count, most=0.05 * night.scenario.games)


def _count_shown_gains(learner) -> int:
    start = find_start_strength(learner, 0.0)
    players = ConfigKey.parse(learner.game).players
    return sum(judge_gain(start, net, players).is_gain for net in list_strengths(learner).values())


def _measure_recent_gain(night: NightResult, game: str, since: float) -> float:
    """Return how far the strongest net is truly above the strongest one at `since`, whether it was tested or not."""
    sim = night.fleet.sim
    nets = sim.state.learner(game).nets.values()
    earlier = (sim.world.elo[net.sha256] for net in nets if net.at <= since)
    return max(sim.world.elo[net.sha256] for net in nets) - max(earlier, default=EXPERT_ELOS[game])


def _bill_at(night: NightResult, t: float) -> float:
    return max((dollars for polled_t, dollars in night.bills if polled_t <= t), default=0.0)


def _find_last_real_gain_t(night: NightResult, game: str) -> float:
    """Return when a champion was last promoted whose true Elo is GAIN_MIN_ELO above that of the previous gain."""
    sim = night.fleet.sim
    best_elo = EXPERT_ELOS[game]
    gained_t = 0.0
    for reign in sim.state.learner(game).reigns:
        if sim.world.elo[reign.sha256] >= best_elo + GAIN_MIN_ELO:
            best_elo = sim.world.elo[reign.sha256]
            gained_t = reign.at - BEGAN_AT
    return gained_t


def _is_still_gaining(night: NightResult, game: str, net: str) -> bool:
    """Whether as much training again, at a larger size, would add GAIN_MIN_ELO to a net."""
    world = night.fleet.sim.world
    present = world.experience.get(net, Experience(game))
    more = max(1.0, present.millions)
    later = replace(present, millions=present.millions + more, grown_millions=present.grown_millions + more)
    return world.curve.gain(later) - world.curve.gain(present) >= GAIN_MIN_ELO


def _describe_games(night: NightResult) -> Iterator[str]:
    sim = night.fleet.sim
    ledger = night.fleet.renter.ledger
    yield f"  end: {ledger.end}; {len(night.fleet.market.every)} machines were ordered"
    for game, learner in sim.state.learners.items():
        net = learner.nets[learner.player]
        tests = sum(other.gauntlet is not None for other in learner.nets.values())
        yield (
            f"  {game}: {len(learner.nets)} nets, {tests} tests, {len(learner.reigns)} champions, {net.arch}, "
            f"{net.samples_total / 1e6:.0f} M samples{', paused' if game in ledger.paused_games else ''}"
        )


def main() -> int:
    """Run the nights that have no result yet, and print the figures of all."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--results", type=Path)
    parser.add_argument("--curves", nargs="+", choices=CURVES, default=DEFAULT_CURVES)
    parser.add_argument("--budgets", nargs="+", type=int, default=(50, 500))
    parser.add_argument("--seeds", nargs="+", type=int, default=(1, 2, 3))
    parser.add_argument("--details", action="store_true")
    parser.add_argument("--by-price", action="store_true", help="rent the cheapest offers, as a control")
    options = parser.parse_args()
    if options.by_price:
        auto_scaling.rank_offers = rank_by_price
    logging.disable()
    gc.disable()  # a collection would visit all simulated machines, and count as the owner's time

    results = json.loads(options.results.read_text()) if options.results and options.results.exists() else {}
    print("Simulated with these rates:", *(f"  {rate.value:g} {rate.unit} ({rate.source})" for rate in RATES), sep="\n")
    missed = 0
    for seed, budget, curve in product(options.seeds, options.budgets, options.curves):
        name = f"{curve}, {budget} dollars, seed {seed}{', by price' if options.by_price else ''}"
        print(name)
        if name not in results:
            gc.collect()
            began = process_time()
            night = run_night(curve, budget, seed)
            cost = Figure("CPU seconds of the simulation", process_time() - began)
            figures = (*list_gain_figures(night), *list_work_figures(night), *list_cost_figures(night), cost)
            results[name] = [astuple(figure) for figure in figures]
            if options.results:
                options.results.write_text(json.dumps(results))
            if options.details:
                print(*describe(night), *_describe_games(night), sep="\n")

        figures = [Figure(*values) for values in results[name]]
        print(*figures, sep="\n", flush=True)
        missed += sum(not figure.is_met for figure in figures)
    print(f"targets missed: {missed}")
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main())
