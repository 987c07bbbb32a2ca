"""The strength regression gate for CI pipelines: matches of fixed length that the same seed repeats exactly.

Without a net it plays the built-in players against each other: a bug in the rules, the heuristic or the search shows as
a lower win rate. With a net it checks that net against random and heuristic-v1. It does not decide about promotions;
the gauntlet does.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import ceil
from typing import Literal

import numpy as np
from pydantic import BaseModel, ConfigDict

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.confidence_intervals import block_win_rate_interval
from ringrift_core.evaluation.elo_conversion import to_multiplayer_win_rate
from ringrift_core.evaluation.gate.ablations import candidate_in_matchup
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.thresholds import GateThresholds, matchup_rules
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import Agent, load_agent, with_search
from ringrift_core.players.names import NET_SIMS


class GateThoroughness(StrEnum):
    """How thorough a gate is."""

    CI = "ci"
    NIGHTLY = "nightly"


CI_GAMES = ("square8_2p", "hex8_2p")
NIGHTLY_GAMES = (*CI_GAMES, "square8_3p", "hex8_3p", "square8_4p", "hex8_4p", "square19_2p", "hexagonal_2p")
GAMES = {GateThoroughness.CI: 100, GateThoroughness.NIGHTLY: 400}  # per match
# Games for heuristic:16 against heuristic, which is a closer match.
SEARCH_GAMES = {GateThoroughness.CI: 200, GateThoroughness.NIGHTLY: 400}
LARGE_GAMES = 60  # per match on a large board
BASELINES = {
    OpponentRole.RANDOM: "random",
    OpponentRole.HEURISTIC: "heuristic",
    OpponentRole.NO_SOLVER: "heuristic",
    OpponentRole.NO_NET: f"random:{NET_SIMS}",
}
SMALL_BOARDS = ("square8", "hex8")
# Two-player win rates of heuristic-v1 against random and greedy. The low end of its 95 % interval must exceed them.
RANDOM_RATE = 0.85
GREEDY_RATE = 0.70
# Win rates that heuristic:16 must reach against heuristic, about three standard errors below the measured ones.
SEARCH_RATES = {
    "square8_2p": 0.65,
    "hex8_2p": 0.42,
    "square8_3p": 0.42,
    "hex8_3p": 0.50,
    "square8_4p": 0.33,
    "hex8_4p": 0.42,
}


@dataclass(frozen=True, slots=True)
class GateMatchSpec:
    """One match of a gate and the share of games that its first agent must win."""

    game: str
    agent: str
    opponent: str  # plays all other seats
    games: int
    min_win_rate: float
    require_significance: bool = True
    blocking: bool = True
    role: OpponentRole | None = None  # the opponent's role, if the match tests a net

    @property
    def name(self) -> str:
        """The name of the match in the report."""
        opponent = self.opponent if self.role is None else self.role.label
        return f"{self.game} {self.agent} v {opponent}"


class MatchReport(BaseModel):
    """The result of one match of a gate; every game has a winner, so `draws` is 0."""

    model_config = ConfigDict(frozen=True)

    name: str
    game: str
    agent: str
    opponent: str
    games: int
    wins: int
    losses: int
    draws: int
    decisive_games: int
    win_rate: float
    win_rate_ci_low: float  # the 95 % interval, computed over blocks
    win_rate_ci_high: float
    min_win_rate: float
    require_significance: bool
    blocking: bool
    passes: bool


class GateReport(BaseModel):
    """The result of the whole gate; the same seed gives the same report."""

    model_config = ConfigDict(frozen=True)

    form: Literal["ringrift.gate/1"] = "ringrift.gate/1"
    mode: GateThoroughness
    seed: int
    rules_digest: str
    model_sha256: str | None
    matches: tuple[MatchReport, ...]
    passes: bool


def built_in_match_specs(key: ConfigKey, mode: GateThoroughness) -> list[GateMatchSpec]:
    """The matches between the built-in players of one configuration."""
    game = str(key)
    players = key.players
    if key.board_type not in SMALL_BOARDS:
        return [GateMatchSpec(game, "heuristic", "random", LARGE_GAMES, to_multiplayer_win_rate(GREEDY_RATE, players))]
    return [
        GateMatchSpec(game, "heuristic", "random", GAMES[mode], to_multiplayer_win_rate(RANDOM_RATE, players)),
        GateMatchSpec(game, "heuristic", "greedy", GAMES[mode], to_multiplayer_win_rate(GREEDY_RATE, players)),
        GateMatchSpec(
            game, "heuristic:16", "heuristic", SEARCH_GAMES[mode], SEARCH_RATES[game], require_significance=False
        ),
    ]


def model_match_specs(
    key: ConfigKey, model: str, mode: GateThoroughness, thresholds: GateThresholds
) -> list[GateMatchSpec]:
    """The matches of a net that a first champion has to pass.

    In CI the observed win rate must reach the threshold; in the nightly run the low end of its interval must exceed it.
    """
    rules = matchup_rules(key.players, thresholds)
    is_nightly = mode is GateThoroughness.NIGHTLY
    return [
        GateMatchSpec(str(key), model, player, GAMES[mode], rules[role].h0, require_significance=is_nightly, role=role)
        for role, player in BASELINES.items()
    ]


def run_gate(
    matches: Sequence[GateMatchSpec],
    mode: GateThoroughness,
    seed: int,
    model: Agent | None,
    show: Callable[[str], None],
) -> GateReport:
    """Play the matches; `model`, if given, plays as the first agent of each.

    Raises InvalidArgumentError without a match.
    """
    if not matches:
        raise InvalidArgumentError("a gate needs at least one match")
    reports = []
    for number, match in enumerate(matches):
        show(f"{match.name}: {match.games} games, match {number + 1} of {len(matches)}")
        reports.append(build_match_report(match, play_fixed_match(match, [seed, number], model)))
    return GateReport(
        mode=mode,
        seed=seed,
        rules_digest=Game.RULES_DIGEST,
        model_sha256=model.identity.sha256 if model else None,
        matches=tuple(reports),
        passes=all(report.passes for report in reports if report.blocking),
    )


def play_fixed_match(match: GateMatchSpec, seed: list[int], model: Agent | None) -> list[int]:
    """Play a match. Return the number of blocks in which the first agent won 0, 1, .. P games, [P + 1]."""
    key = ConfigKey.parse(match.game)
    agent = model or load_agent(match.agent, key)
    if match.role is not None:
        agent = with_search(agent, candidate_in_matchup(agent.identity, match.role))
    agent_rng, opponent_rng = map(np.random.default_rng, np.random.SeedSequence(seed).spawn(2))
    others = [load_agent(match.opponent, key).player(opponent_rng)] * (key.players - 1)
    openings = OpeningBook.of(key).draw(ceil(match.games / key.players), seed)
    return play_match(key, [agent.player(agent_rng), *others], openings).blocks()


def build_match_report(match: GateMatchSpec, blocks: Sequence[int], draws: int = 0) -> MatchReport:
    """The report of a match; `blocks` is from `play_fixed_match`. A match without decided games does not pass."""
    decisive = sum(blocks) * (len(blocks) - 1)
    wins = sum(won * count for won, count in enumerate(blocks))
    rate = wins / decisive if decisive else 0.0
    low, high = block_win_rate_interval(blocks) if decisive else (0.0, 1.0)
    meets_threshold = low > match.min_win_rate if match.require_significance else rate >= match.min_win_rate
    return MatchReport(
        name=match.name,
        game=match.game,
        agent=match.agent,
        opponent=match.opponent,
        games=decisive + draws,
        wins=wins,
        losses=decisive - wins,
        draws=draws,
        decisive_games=decisive,
        win_rate=round(rate, 6),
        win_rate_ci_low=round(low, 6),
        win_rate_ci_high=round(high, 6),
        min_win_rate=round(match.min_win_rate, 6),
        require_significance=match.require_significance,
        blocking=match.blocking,
        passes=decisive > 0 and meets_threshold,
    )


def load_model_agent(path: str, key: ConfigKey) -> Agent:
    """Load a net as the gate plays it: with 64 simulations and in fp32 on every host."""
    return load_agent(f"{path}:{NET_SIMS}", key, deterministic=True)
