"""Nets and ratings as rows for people and scripts; pure, except that `list_model_rows` reads the registry."""

from collections import Counter
from itertools import zip_longest

from managers.promotion.net_resolver import net_role
from managers.promotion.net_versions import NetVersionResolver
from managers.report.learning.records import ChampionPeriodRow, EloRow, ModelRow
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import net_status_reason
from managers.state.records.learners import Learner
from managers.state.records.rating_lookups import elo_at_promotion, result_against_bundled
from managers.state.records.tasks import CanaryOutcome, GauntletOutcome
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NET_SIMS
from ringrift_core.registry import ModelRegistry

MODELS_MAX = 5000  # in a response


def list_model_rows(state: ClusterState, registry: ModelRegistry, games: tuple[str, ...]) -> tuple[ModelRow, ...]:
    """All nets of these configurations, the latest first. Reads the disk; StorageError when that fails."""
    rows: list[ModelRow] = []
    for game in games:
        learner = state.learner(game)
        numbers = NetVersionResolver(learner, registry)
        rows += [_build_model_row(learner, sha256, numbers) for sha256 in numbers.generations]
    return tuple(sorted(rows, key=lambda row: -row.at)[:MODELS_MAX])


def list_elo_rows(state: ClusterState, game: str) -> tuple[EloRow, ...]:
    """The latest ratings of a configuration, best first, all on one scale."""
    learner = state.learner(game)
    rows = _list_ladder_rows(learner) or _list_old_scale_rows(state, learner)
    return tuple(sorted(rows, key=lambda row: -row.elo))


def rated_digests(learner: Learner) -> set[str]:
    """The nets and players that have a rating on the game's scale."""
    return set(learner.ladder_ratings) or {rating.sha256 for rating in learner.ratings}


def superseded_elo(learner: Learner, sha256: str) -> float | None:
    """A net's last Elo on the old scale; None while that scale is in use."""
    if learner.elo_scale == "old":
        return None
    if (rating := learner.old_scale_rating(sha256)) is not None:
        return rating.elo
    reigns = (reign for reign in reversed(learner.reigns) if reign.sha256 == sha256)
    return next((reign.elo for reign in reigns if reign.elo is not None), None)


def _list_ladder_rows(learner: Learner) -> list[EloRow]:
    return [
        EloRow(
            sha256=sha256,
            sims=NET_SIMS,
            elo=rating.elo,
            margin=rating.margin,
            games=rating.games,
            version=learner.net_version(sha256),
            role=net_role(learner, sha256),
            vs_bundled=rating.vs_bundled,
            elo_scale="ladder",
            elo_bound=rating.bound,
            old_scale_elo=superseded_elo(learner, sha256),
        )
        for sha256, rating in learner.ladder_ratings.items()
    ]


def _list_old_scale_rows(state: ClusterState, learner: Learner) -> list[EloRow]:
    games = _count_games_by_agent(state, learner.game)
    return [
        EloRow(
            sha256=it.sha256,
            sims=it.sims,
            elo=it.elo,
            margin=it.margin,
            games=games.get(it.sha256, 0),
            version=learner.net_version(it.sha256),
            role=net_role(learner, it.sha256),
        )
        for it in learner.ratings
    ]


def _build_model_row(learner: Learner, sha256: str, numbers: NetVersionResolver) -> ModelRow:
    known = numbers.stored.get(sha256)
    net = learner.nets.get(sha256)
    rating = learner.rating(sha256)
    assert net is not None or known is not None, "it comes from one of the two"
    size = known.size_bytes if known is not None else net.size_bytes if net is not None else 0
    at = net.at if net is not None else known.registered_at.timestamp() if known is not None else 0.0
    return ModelRow(
        game=learner.game,
        version=numbers.listed.get(sha256),
        generation=numbers.generations[sha256],
        registry_version=numbers.registered.get(sha256),
        sha256=sha256,
        status="registered" if net is None else net.status.value,
        role=net_role(learner, sha256),
        elo=elo_at_promotion(learner, sha256) if rating is None else rating.elo,
        elo_margin=None if rating is None else rating.margin,
        at=at,
        size_bytes=size,
        arch=None if known is None else known.arch,
        parent=net.parent if net is not None else known.parent if known is not None else None,
        path=None if known is None else f"versions/{sha256}.pth",
        reason=learner.blocked.get(sha256, "" if net is None else net_status_reason(net)),
        reigns=list_champion_periods(learner, sha256),
        name="" if net is None else net.name,
        note="" if net is None else net.note,
        vs_bundled=result_against_bundled(learner, sha256),
        elo_scale=learner.elo_scale,
        elo_bound=None if rating is None else rating.bound,
        old_scale_elo=superseded_elo(learner, sha256),
    )


def list_champion_periods(learner: Learner, sha256: str) -> tuple[ChampionPeriodRow, ...]:
    """When a net was champion, as far as the state remembers; each reign ends when the next one begins."""
    return tuple(
        ChampionPeriodRow(since=reign.at, until=None if successor is None else successor.at)
        for reign, successor in zip_longest(learner.reigns, learner.reigns[1:])
        if reign.sha256 == sha256
    )


def _count_games_by_agent(state: ClusterState, game: str) -> Counter[str]:
    """The number of games of each agent in the gauntlets and shadow tournaments that the state keeps."""
    counts = Counter[str]()
    for job in state.jobs.finished.values():
        if job.game != game:
            continue
        match job.outcome:
            case GauntletOutcome() as outcome:
                met = [(matchup.sha256, matchup.games) for matchup in outcome.rows]
                candidate = getattr(job.task, "candidate", "")
                met.append((candidate, sum(matchup.games for matchup in outcome.rows)))
            case CanaryOutcome() as outcome:
                rotations = ConfigKey.parse(game).players  # a block has a game for each
                met = [(it.opponent, len(it.wins) * rotations) for it in outcome.blocks]
                met.append((getattr(job.task, "model", ""), sum(games for _, games in met)))
            case _:
                continue
        for sha256, games in met:
            counts[sha256] += games
    return counts
