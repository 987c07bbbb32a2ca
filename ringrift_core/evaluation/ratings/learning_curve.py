"""Learning curves: the strength of a configuration's nets over the cost of the selfplay that produced them.

Each point is a net that played in stored matches. It has the net's wins against two players that never change (random
and heuristic-v1) and its Elo from the fit of all games. Its x value is the number of positions that nets had evaluated
in selfplay when the net was made. A cluster's curve has its champions' ratings on the ladder over compute time instead.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum

import numpy as np

from ringrift_core.errors import PreconditionError
from ringrift_core.evaluation.confidence_intervals import block_win_rate_interval
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.thresholds import matchup_rules
from ringrift_core.evaluation.ratings.estimates import NetStrength
from ringrift_core.evaluation.ratings.joint_fit import ANCHOR, AnchorConnectivity, FittedRatings, fit_ratings
from ringrift_core.evaluation.ratings.outcomes import GameTally
from ringrift_core.players.ladder import RATED_PLAYERS
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import BUILT_IN_PLAYERS, EXPERT_V2, NET_SIMS

RANDOM = MatchAgent(name="random", sha256=BUILT_IN_PLAYERS["random"].sha256, sims=None).id


class CurveXAxis(Enum):
    """The meaning of the x values."""

    EVALUATIONS = "positions evaluated by nets in selfplay up to that point"
    CORE_HOURS = "core-hours of selfplay, training and tests up to that point"
    VERSION = "version of the net"


@dataclass(frozen=True, slots=True)
class ReferencePlayer:
    """A player that never changes, against which nets are measured, and its role in the gate."""

    agent: str  # id
    name: str
    role: OpponentRole


REFERENCES = (
    ReferencePlayer(RANDOM, "random", OpponentRole.RANDOM),
    ReferencePlayer(ANCHOR, "heuristic-v1", OpponentRole.HEURISTIC),
)


@dataclass(frozen=True, slots=True)
class WinRate:
    """The results of a net against copies of one reference player, from at least one block."""

    blocks: tuple[int, ...]  # number of blocks in which the net won 0, 1, .. P games, [P + 1]

    @property
    def wins(self) -> int:
        """Games won."""
        return sum(won * blocks for won, blocks in enumerate(self.blocks))

    @property
    def games(self) -> int:
        """Games played."""
        return sum(self.blocks) * (len(self.blocks) - 1)

    @property
    def value(self) -> float:
        """Share of games won."""
        return self.wins / self.games

    @property
    def confidence_interval(self) -> tuple[float, float]:
        """95 % interval of the share, over blocks."""
        return block_win_rate_interval(self.blocks)


@dataclass(frozen=True, slots=True)
class LearningCurvePoint:
    """One net of a learning curve."""

    agent: MatchAgent
    x: float
    placed: bool  # False: the net has no evaluations, so x is interpolated from other nets by version
    elo: float
    margin: float  # half the 95 % interval, Elo
    games: int  # all games that the net has played
    link: AnchorConnectivity
    shares: tuple[WinRate | None, ...]  # by reference player; None: they did not meet


@dataclass(frozen=True, slots=True)
class LearningCurve:
    """The learning curve of one configuration."""

    tally: GameTally
    axis: CurveXAxis
    points: tuple[LearningCurvePoint, ...]  # by x, then version
    anchored: bool
    baselines: tuple[tuple[str, float], ...]  # name and Elo of the reference players that played
    is_on_ladder: bool = False  # False: the Elo comes from the fit of all games

    @property
    def thresholds(self) -> tuple[float, ...]:
        """The win rates that the gate requires, by reference player."""
        rules = matchup_rules(self.tally.key.players)
        return tuple(rules[reference.role].h0 for reference in REFERENCES)


def build_learning_curve(tally: GameTally) -> LearningCurve:
    """Return the curve of all nets of a tally. Raises PreconditionError if no net has played."""
    ratings = fit_ratings(tally)
    nets = _pick_one_agent_per_net(tally)
    if not nets:
        raise PreconditionError(f"no net has played {tally.key}: a learning curve needs matches played by nets")
    axis, x_values = _x_positions(nets)
    rating_by_id = {rating.agent: rating for rating in ratings.ratings()}
    points = [
        LearningCurvePoint(
            agent=net,
            x=place,
            placed=axis is CurveXAxis.VERSION or net.evaluations is not None,
            elo=rating_by_id[net.id].elo,
            margin=rating_by_id[net.id].confidence_half_width,
            games=rating_by_id[net.id].games,
            link=rating_by_id[net.id].link,
            shares=tuple(_win_rate_against(tally, net.id, reference.agent) for reference in REFERENCES),
        )
        for net, place in zip(nets, x_values, strict=True)
    ]
    points.sort(key=lambda point: (point.x, point.agent.version or 0, point.agent.id))
    return LearningCurve(tally, axis, tuple(points), ratings.is_anchored, _reference_elos(ratings))


def move_to_ladder(
    curve: LearningCurve, ratings: Mapping[str, NetStrength], core_hours: Mapping[str, float]
) -> LearningCurve:
    """Keep the nets that a cluster has rated, with these ratings, so that each net has one Elo in all views.

    Both mappings are by digest. The x axis becomes compute time if that is known for all of these nets. A curve without
    any rated net is returned unchanged.
    """
    points_by_net = {point.agent.sha256: point for point in curve.points if point.agent.sha256 in ratings}
    if not points_by_net:
        return curve
    has_compute_time = points_by_net.keys() <= core_hours.keys()
    points = []
    for sha256, point in points_by_net.items():
        rating = ratings[sha256]
        link = AnchorConnectivity.MEASURED if rating.bound is None else AnchorConnectivity.ONE_SIDED
        rated_point = replace(point, elo=rating.elo, margin=rating.margin, games=rating.games, link=link)
        points.append(replace(rated_point, x=core_hours[sha256], placed=True) if has_compute_time else rated_point)
    points.sort(key=lambda point: point.x)

    rungs = RATED_PLAYERS[str(curve.tally.key)]
    baselines = ("random", float(rungs["random"].elo)), ("heuristic-v1", float(rungs["heuristic"].elo))
    axis = CurveXAxis.CORE_HOURS if has_compute_time else curve.axis
    return LearningCurve(curve.tally, axis, tuple(points), anchored=True, baselines=baselines, is_on_ladder=True)


def _pick_one_agent_per_net(tally: GameTally) -> list[MatchAgent]:
    """Choose the agents that stand for the nets: those with the gate's settings, else the one with the most games.

    A net that has played with both search versions has two points, so the gain from the search is a vertical step.
    """
    games = tally.games_by_agent()
    nets = [agent for agent in tally.agents.values() if agent.version is not None]
    # Leave out this bundled net: it is a rung of the ladder, and was not trained here.
    nets = [agent for agent in nets if agent.name.partition(":")[0] != EXPERT_V2]
    # Sort the preferred agent of each net last, so that it wins in the dictionary.
    nets.sort(key=lambda agent: (not agent.options, agent.sims == NET_SIMS, games[agent.id], agent.id))
    preferred = {agent.sha256: agent for agent in nets}
    gate_agents = [agent for agent in nets if agent.sims == NET_SIMS and not agent.options]
    return list(dict.fromkeys([*preferred.values(), *gate_agents]))


def _x_positions(nets: Iterable[MatchAgent]) -> tuple[CurveXAxis, list[float]]:
    """The axis and the x value of each net; missing evaluations are interpolated from other nets by version."""
    versions = [float(net.version or 0) for net in nets]
    evaluations_by_version = {
        float(net.version or 0): float(net.evaluations) for net in nets if net.evaluations is not None
    }
    if not evaluations_by_version:
        return CurveXAxis.VERSION, versions

    evaluations_by_version.setdefault(0.0, 0.0)  # the first net, with random weights, has cost nothing
    known_versions = sorted(evaluations_by_version)
    estimates = np.interp(versions, known_versions, [evaluations_by_version[number] for number in known_versions])
    return CurveXAxis.EVALUATIONS, [
        float(place if net.evaluations is None else net.evaluations) for net, place in zip(nets, estimates, strict=True)
    ]


def _win_rate_against(tally: GameTally, net: str, reference: str) -> WinRate | None:
    """Return the results of a net in games against copies of the reference player only.

    Return None if there are none.
    """
    counts = tally.blocks_by_wins(net, reference)
    return WinRate(counts) if any(counts) else None


def _reference_elos(ratings: FittedRatings) -> tuple[tuple[str, float], ...]:
    elo = {rating.agent: rating.elo for rating in ratings.ratings()}
    return tuple((reference.name, elo[reference.agent]) for reference in REFERENCES if reference.agent in elo)


def curve_to_json(curve: LearningCurve) -> dict[str, object]:
    """The learning curve as `ringrift curve --json` prints it (docs/reference/cli.md)."""
    return {
        "game": str(curve.tally.key),
        "games": curve.tally.games,
        "axis": curve.axis.name.lower(),
        "anchored": curve.anchored,
        "on_ladder": curve.is_on_ladder,
        "baselines": [{"name": name, "elo": round(elo, 2)} for name, elo in curve.baselines],
        "thresholds": {
            reference.name: round(share, 4) for reference, share in zip(REFERENCES, curve.thresholds, strict=True)
        },
        "points": [_point_to_json(point) for point in curve.points],
    }


def _point_to_json(point: LearningCurvePoint) -> dict[str, object]:
    shares: dict[str, object] = {}
    for reference, share in zip(REFERENCES, point.shares, strict=True):
        if share is not None:
            low, high = share.confidence_interval
            shares[reference.name] = {
                "won": share.wins,
                "games": share.games,
                "share": round(share.value, 4),
                "low": round(low, 4),
                "high": round(high, 4),
            }
    return {
        "id": point.agent.id,
        "name": point.agent.name,
        "sha256": point.agent.sha256,
        "version": point.agent.version,
        "sims": point.agent.sims,
        "search": point.agent.search,
        "evaluations": point.agent.evaluations,
        "x": point.x,
        "placed_by_version": not point.placed,
        "elo": round(point.elo, 2),
        "margin": round(point.margin, 2),
        "games": point.games,
        "link": point.link.value,
        "against": shares,
    }


def format_curve_table(curve: LearningCurve) -> str:
    """The points as text."""
    lines = [f"{curve.tally.key}, nets: {len({point.agent.sha256 for point in curve.points})}, by {curve.axis.value}"]
    digits = 2 if curve.axis is CurveXAxis.CORE_HOURS else 0
    for point in curve.points:
        win_rates = "  ".join(
            f"{reference.name} {share.value:.1%} of {share.games}"
            for reference, share in zip(REFERENCES, point.shares, strict=True)
            if share is not None
        )
        lines.append(
            f"{point.x:>16,.{digits}f}  v{point.agent.version}  {point.elo:.0f} ± {point.margin:.0f} Elo "
            f"({point.games} games)  {win_rates}{curve.tally.search_version_suffix(point.agent)}"
        )
    return "\n".join(lines)
