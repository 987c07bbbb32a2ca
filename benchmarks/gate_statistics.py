"""Simulates synthetic candidates to measure the gate's error rates and number of games; prints JSON.

    python benchmarks/gate_statistics.py [--trials 20000] [--markdown FILE]

Blocks of games are drawn from models of how the games of an opening depend on each other, with a mean at H0 or H1, and
given to the sequential test of the gate (gate/sprt.py). `--markdown` writes tables.
"""

import argparse
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from math import log
from pathlib import Path
from time import perf_counter
from typing import Any, Protocol

import numpy as np
from numpy.typing import ArrayLike, NDArray

from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.evaluation.confidence_intervals import clopper_pearson
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate, to_multiplayer_win_rate
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import Sprt
from ringrift_core.evaluation.gate.thresholds import (
    GAMES_MIN,
    MatchupTestSpec,
    PassRule,
    alpha_for_nth_candidate,
    matchup_rules,
)

Floats = NDArray[np.float64]
Ints = NDArray[np.int64]
Report = dict[str, Any]

MODELS = ("independent", "some alike", "all alike", "seat", "even")
SPAN = 32  # blocks drawn at once
BLOCKS_MAX = 1 << 17  # where a test without a cap is given up; none ever got there
LOOK_BLOCKS = 16  # between evaluations of the test in a gauntlet, which plays many games in lockstep
REIGN = 20  # candidates tested against the same champion
REIGN_MODELS = ("independent", "some alike")
ANCHOR_ELOS = (-35, -70, -100)
SMALL_TRIALS = 4000
PLAIN_TRIALS = 2000
SEED = 7


class SimulatedTest(Protocol):
    """A sequential test that `play` can simulate."""

    @property
    def bounds(self) -> tuple[float, float]:
        """Log ratios at which the test ends."""
        ...

    def llrs(self, counts: ArrayLike, /) -> Floats:
        """Log ratios of counts [..., P + 1]: [...]."""
        ...


@dataclass(frozen=True, slots=True)
class PlainGsprt:
    """The generalised test as fishtest runs it, for comparison: both hypotheses fitted to the blocks seen.

    The likelihood ratio of blocks with a given mean h to blocks with any mean is the minimum over f of
    1 / product of (1 + f (k / P - h)).
    """

    h0: float
    h1: float
    alpha: float = 0.05
    beta: float = 0.05

    @property
    def bounds(self) -> tuple[float, float]:
        """Wald's bounds."""
        return log(self.beta / (1 - self.alpha)), log((1 - self.beta) / self.alpha)

    def llrs(self, counts: ArrayLike, /) -> Floats:
        """As `Sprt.llrs`; outcomes never seen count a thousandth of a block, as in fishtest."""
        blocks = np.maximum(np.asarray(counts, np.float64), 1e-3)
        return self._distance(blocks, self.h0) - self._distance(blocks, self.h1)

    @staticmethod
    def _distance(blocks: Floats, mean: float) -> Floats:
        excess = np.arange(blocks.shape[-1]) / (blocks.shape[-1] - 1) - mean
        low = np.full(blocks.shape[:-1], -1 / excess[-1])
        high = np.full(blocks.shape[:-1], -1 / excess[0])
        for _ in range(30):  # bisection for the root of the slope, which decreases
            middle = (low + high) / 2
            rises = (blocks * excess / (1 + middle[..., None] * excess)).sum(-1) > 0
            low = np.where(rises, middle, low)
            high = np.where(rises, high, middle)
        return np.asarray((blocks * np.log1p(low[..., None] * excess)).sum(-1), np.float64)


class NormalGsprt(PlainGsprt):
    """The generalised test in the normal approximation, from the mean and the variance of the blocks seen."""

    __slots__ = ()

    def llrs(self, counts: ArrayLike, /) -> Floats:
        """As `Sprt.llrs`."""
        blocks = np.maximum(np.asarray(counts, np.float64), 1e-3)
        shares = np.arange(blocks.shape[-1]) / (blocks.shape[-1] - 1)
        number = blocks.sum(-1)
        mean = blocks @ shares / number
        variance = blocks @ (shares * shares) / number - mean * mean
        llrs = number * (self.h1 - self.h0) * (2 * mean - self.h0 - self.h1) / (2 * variance)
        return np.asarray(llrs, np.float64)


@dataclass(frozen=True, slots=True)
class LookSchedule:
    """After which blocks a test is evaluated."""

    first_blocks: int = 1
    every_blocks: int = 1
    blocks_max: int = BLOCKS_MAX


@dataclass(frozen=True, slots=True)
class TrialResults:
    """The results of simulated tests, by trial."""

    verdicts: NDArray[np.int8]  # 1 passed, -1 failed, 0 undecided at the end
    counts: Ints  # blocks by wins when it ended, [trials, P + 1]

    @property
    def blocks(self) -> Ints:
        """Blocks played, [trials]."""
        return np.asarray(self.counts.sum(1), np.int64)


def independent(shares: Floats) -> Floats:
    """Probabilities of k wins in independent games with the given win probabilities, [P + 1]."""
    chances = np.ones(1)
    for share in shares:
        chances = np.convolve(chances, [1 - share, share])
    return chances


def chances_of(model: str, share: float, players: int) -> Floats:
    """Probabilities of k wins in a block, [P + 1]; the mean of k / P is `share`."""
    free = independent(np.full(players, share))
    alike = np.zeros(players + 1)
    even = np.zeros(players + 1)
    alike[0] = 1 - share
    alike[-1] = share
    floor = min(int(share * players), players - 1)
    even[floor + 1] = share * players - floor
    even[floor] = 1 - even[floor + 1]
    advantage = 0.8 * min(share, 1 - share) * np.linspace(1, -1, players)  # the first seat wins most, the last least
    return {
        "independent": free,
        "some alike": 0.7 * free + 0.3 * alike,  # 3 of 10 openings are won or lost before the first move
        "all alike": alike,
        "seat": independent(share + advantage),
        "even": 0.5 * free + 0.5 * even,  # every second opening shares the wins as evenly as possible
    }[model]


def play(
    sprt: SimulatedTest, chances: Floats, trials: int, looks: LookSchedule, rng: np.random.Generator
) -> TrialResults:
    """Draw blocks until each test ends or reaches its cap."""
    low, high = sprt.bounds
    ends = np.cumsum(chances)[:-1] / chances.sum()
    kinds = np.eye(len(chances), dtype=np.int64)
    result = TrialResults(np.zeros(trials, np.int8), np.zeros((trials, len(chances)), np.int64))
    active = np.arange(trials)
    start = 0
    while len(active) and start < looks.blocks_max:
        at = np.arange(start + 1, start + SPAN + 1)
        wins = np.searchsorted(ends, rng.random((len(active), SPAN)), side="right")
        counts = result.counts[active][:, None] + np.cumsum(kinds[wins], axis=1)
        seen = np.flatnonzero((at >= looks.first_blocks) & (at % looks.every_blocks == 0) & (at < looks.blocks_max))
        if start + SPAN >= looks.blocks_max:  # the last look is at the cap
            seen = np.append(seen, looks.blocks_max - start - 1)
        llrs = sprt.llrs(counts[:, seen]) if len(seen) else np.zeros((len(active), 1))
        over = (llrs >= high) | (llrs <= low)
        look = np.where(over.any(1), over.argmax(1), -1)
        rows = np.arange(len(active))
        result.verdicts[active] = np.sign(llrs[rows, look]) * over[rows, look]
        stops = seen[look] if len(seen) else np.full(len(active), SPAN - 1)
        stops = np.where(look < 0, min(SPAN, looks.blocks_max - start) - 1, stops)
        result.counts[active] = counts[rows, stops]
        active = active[look < 0]
        start = start + SPAN
    return result


def rate(hits: NDArray[np.bool_]) -> Report:
    """A share of trials with its Clopper-Pearson bounds at 95 %."""
    low, high = clopper_pearson(int(hits.sum()), len(hits))
    return {"rate": round(float(hits.mean()), 5), "low": round(low, 5), "high": round(high, 5)}


def wald_games(sprt: Sprt) -> tuple[float, float]:
    """Mean games of Wald's test of independent games at H0 and at H1, without overshoot."""
    low = log(sprt.beta / (1 - sprt.alpha))
    high = log((1 - sprt.beta) / sprt.alpha)
    return (
        (sprt.alpha * high + (1 - sprt.alpha) * low) / -kl(sprt.h0, sprt.h1),
        ((1 - sprt.beta) * high + sprt.beta * low) / kl(sprt.h1, sprt.h0),
    )


def kl(share: float, other: float) -> float:
    """Kullback-Leibler divergence of single games, nats."""
    return share * log(share / other) + (1 - share) * log((1 - share) / (1 - other))


def row_report(row: MatchupTestSpec, players: int, model: str, trials: int, rng: np.random.Generator) -> Report:
    """Size and power for one opponent and model: without a cap, stopped at the cap, and evaluated as in a gauntlet."""
    sprt = Sprt(row.h0, row.h1)
    report: Report = {"opponent": row.opponent, "players": players, "model": model, "h0": row.h0, "h1": row.h1}
    blocks_cap = row.cap // players
    gauntlet = LookSchedule(-(-GAMES_MIN // players), LOOK_BLOCKS, blocks_cap)
    for name, share, wald in zip(("h0", "h1"), (row.h0, row.h1), wald_games(sprt), strict=True):
        chances = chances_of(model, share, players)
        free = play(sprt, chances, trials, LookSchedule(), rng)
        capped = play(sprt, chances, trials, gauntlet, rng)
        in_time = np.where(free.blocks <= blocks_cap, free.verdicts, 0)
        games = float(free.blocks.mean()) * players
        report[f"at_{name}"] = {
            "passed": rate(free.verdicts > 0),
            "undecided": int((free.verdicts == 0).sum()),
            "games": round(games, 1),
            "wald_games": round(wald, 1),
            "games_by_wald": round(games / wald, 3),
            "capped_passed": rate(allowed(in_time, row.needs)),
            "gauntlet_passed": rate(allowed(capped.verdicts, row.needs)),
            "gauntlet_games": round(float(capped.blocks.mean()) * players, 1),
        }
    return report


def allowed(verdicts: NDArray[np.int8], needs: PassRule) -> NDArray[np.bool_]:
    """Which candidates pass; some opponents also let those through that are undecided at the cap."""
    return np.asarray(verdicts > 0 if needs is PassRule.PROOF else verdicts >= 0)


def small_alpha(row: MatchupTestSpec, players: int, model: str, rng: np.random.Generator) -> Report:
    """Size at the alpha of the last candidate against a champion, which is too small to be counted directly.

    It is found by importance sampling: candidates are drawn at H1 and weighted by the likelihood ratio of H0 to H1.
    """
    alpha = alpha_for_nth_candidate(REIGN)
    null, drawn = (chances_of(model, share, players) for share in (row.h0, row.h1))
    trials = play(Sprt(row.h0, row.h1, alpha), drawn, SMALL_TRIALS, LookSchedule(), rng)
    possible = null > 0  # `drawn` is positive at the same places
    logs = np.zeros(players + 1)
    logs[possible] = np.log(null[possible] / drawn[possible])
    weights = np.where(trials.verdicts > 0, np.exp(trials.counts @ logs), 0.0)
    error = float(weights.std()) / SMALL_TRIALS**0.5
    return {
        "opponent": row.opponent,
        "players": players,
        "model": model,
        "alpha": alpha,
        "size_by_alpha": round(float(weights.mean()) / alpha, 4),
        "error_by_alpha": round(error / alpha, 4),
    }


def reign(players: int, model: str, chances: Floats, trials: int, rng: np.random.Generator) -> Report:
    """Test equal candidates one after the other against one champion; measure how often any is promoted."""
    row = matchup_rules(players)[OpponentRole.CHAMPION]
    gauntlet = LookSchedule(-(-GAMES_MIN // players), LOOK_BLOCKS, row.cap // players)
    report: Report = {"players": players, "model": model, "candidates": REIGN}
    for name, looks in (("uncapped", LookSchedule()), ("gauntlet", gauntlet)):
        promoted = np.zeros(trials, np.bool_)
        games = 0.0
        for candidate in range(1, REIGN + 1):
            tests = play(Sprt(row.h0, row.h1, alpha_for_nth_candidate(candidate)), chances, trials, looks, rng)
            promoted |= tests.verdicts > 0
            games += float(tests.blocks.mean()) * players
        report[name] = rate(promoted) | {"games_per_candidate": round(games / REIGN, 1)}
    return report


def plain(test: type[PlainGsprt], row: MatchupTestSpec, players: int, rng: np.random.Generator) -> Report:
    """Size of a plain GSPRT on independent games: evaluated from the first block on, and from GAMES_MIN games on."""
    report: Report = {"test": test.__name__, "opponent": row.opponent, "players": players}
    chances = chances_of("independent", row.h0, players)
    for name, first in (("from_first_block", 1), ("from_games_min", -(-GAMES_MIN // players))):
        trials = play(test(row.h0, row.h1), chances, PLAIN_TRIALS, LookSchedule(first), rng)
        games = round(float(trials.blocks.mean()) * players, 1)
        report[name] = rate(trials.verdicts > 0) | {"games": games}
    return report


def anchor_losses(players: int, elo: int, trials: int) -> Report:
    """How often a gauntlet stops a candidate that is weaker than an anchor; games are independent."""
    row = matchup_rules(players)[OpponentRole.ANCHOR]
    chances = chances_of("independent", to_multiplayer_win_rate(elo_to_win_rate(elo), players), players)
    looks = LookSchedule(-(-GAMES_MIN // players), LOOK_BLOCKS, row.cap // players)
    tests = play(Sprt(row.h0, row.h1), chances, trials, looks, np.random.default_rng(SEED))
    return {"players": players, "elo": elo, "stopped": rate(tests.verdicts < 0)}


def everything(trials: int, rng: np.random.Generator) -> Report:
    """Simulate all opponents, numbers of players and models."""
    started = perf_counter()
    cases = [(row, players) for players in (2, 3, 4) for row in matchup_rules(players).values()]
    return {
        "trials": trials,
        "rows": [row_report(row, players, model, trials, rng) for row, players in cases for model in MODELS],
        "small_alphas": [small_alpha(row, players, model, rng) for row, players in cases for model in MODELS],
        "anchor_losses": [anchor_losses(players, elo, trials) for players in (2, 3, 4) for elo in ANCHOR_ELOS],
        "plain_gsprt": [
            plain(test, row, players, rng)
            for test in (PlainGsprt, NormalGsprt)
            for row, players in cases
            if row.needs is PassRule.PROOF
        ],
        "reigns": [
            reign(players, model, chances_of(model, 1 / players, players), trials, rng)
            for players in (2, 3, 4)
            for model in REIGN_MODELS
        ],
        "cpu": cpu_name(),
        "seconds": round(perf_counter() - started, 1),
    }


def percent(value: Report) -> str:
    """A rate with its bounds."""
    return " .. ".join(f"{100 * value[name]:.2f}" for name in ("low", "high"))


def span(values: Iterable[float], digits: int = 1) -> str:
    """The least and the greatest value."""
    numbers = list(values)
    return f"{min(numbers):.{digits}f} .. {max(numbers):.{digits}f}"


def rates(rows: Iterable[Report]) -> str:
    """The span of several rates with their bounds, in percent."""
    return span(100 * row[name] for row in rows for name in ("low", "high"))


def grouped(rows: Iterable[Report], *names: str) -> dict[tuple[str, ...], list[Report]]:
    """Rows that agree in the named fields, in the order of the first ones."""
    groups: dict[tuple[str, ...], list[Report]] = {}
    for row in rows:
        groups.setdefault(tuple(row[name] for name in names), []).append(row)
    return groups


def markdown(report: Report) -> Iterator[str]:
    """The report as Markdown tables."""
    columns = "opponent|games of a block|size|power|games by Wald's|size, gauntlet|power, gauntlet|games, gauntlet"
    yield "| " + columns.replace("|", " | ") + " |"
    yield "|" + "---|" * len(columns.split("|"))
    for (opponent, model), rows in grouped(report["rows"], "opponent", "model").items():
        null = [row["at_h0"] for row in rows]
        alternative = [row["at_h1"] for row in rows]
        cells = (
            opponent,
            model,
            rates(result["passed"] for result in null),
            rates(result["passed"] for result in alternative),
            span((result["games_by_wald"] for result in null + alternative), 2),
            span(100 * result["gauntlet_passed"]["rate"] for result in null),
            span(100 * result["gauntlet_passed"]["rate"] for result in alternative),
            ", ".join(f"{result['gauntlet_games']:.0f}" for result in null),
        )
        yield f"| {' | '.join(cells)} |"
    yield "\n| players | games of a block | uncapped | gauntlet | games per candidate |\n|---|---|---|---|---|"
    for row in report["reigns"]:
        free = row["uncapped"]
        capped = row["gauntlet"]
        yield (
            f"| {row['players']} | {row['model']} | {percent(free)} | {percent(capped)} |"
            f" {free['games_per_candidate']:.0f}, {capped['games_per_candidate']:.0f} |"
        )
    yield "\n| test | size, every block | from the least games on |\n|---|---|---|"
    for (test,), rows in grouped(report["plain_gsprt"], "test").items():
        sizes = (rates(row[name] for row in rows) for name in ("from_first_block", "from_games_min"))
        yield f"| {test} | {' | '.join(sizes)} |"
    yield "\n| players | Elo against an anchor | stopped |\n|---|---|---|"
    for row in report["anchor_losses"]:
        yield f"| {row['players']} | {row['elo']} | {percent(row['stopped'])} |"
    ratios = [row["size_by_alpha"] for row in report["small_alphas"]]
    yield f"\nSize by alpha at candidate {REIGN}: {min(ratios):.2f} to {max(ratios):.2f} in {len(ratios)} cases."


def main() -> None:
    """Simulate and print."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--trials", type=int, default=20_000)
    parser.add_argument("--markdown", type=Path, help="also write the tables there")
    options = parser.parse_args()
    rng = np.random.default_rng(SEED)
    report = everything(options.trials, rng)
    if options.markdown:
        options.markdown.write_text("\n".join(markdown(report)) + "\n")
    print(json.dumps(report, indent=1))


if __name__ == "__main__":
    main()
