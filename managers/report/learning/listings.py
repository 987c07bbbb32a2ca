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

MODELS_MAX = 5000  # a response lists at most this many nets


def list_model_rows(state: ClusterState, registry: ModelRegistry, games: tuple[str, ...]) -> tuple[ModelRow, ...]:
    """List all nets of these games, the latest first. Raise StorageError if the registry cannot be read."""
    rows: list[ModelRow] = []
    for game in games:
        learner = state.learner(game)
        versions = NetVersionResolver(learner, registry)
        rows += [_build_model_row(learner, sha256, versions) for sha256 in versions.generations]
    return tuple(sorted(rows, key=lambda row: -row.at)[:MODELS_MAX])


def list_elo_rows(state: ClusterState, game: str) -> tuple[EloRow, ...]:
    """List the latest ratings of a game, the best first. They are all on one scale."""
    learner = state.learner(game)
    rows = _list_ladder_rows(learner) or _list_old_scale_rows(state, learner)
    return tuple(sorted(rows, key=lambda row: -row.elo))


def rated_digests(learner: Learner) -> set[str]:
    """Return the nets and players that have a ladder rating or, if none has, a rating on the old scale."""
    return set(learner.ladder_ratings) or {rating.sha256 for rating in learner.ratings}


def superseded_elo(learner: Learner, sha256: str) -> float | None:
    """Return a net's last Elo from before its game was rated on the ladder. It is None until that switch."""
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
    game_counts = _count_games_by_agent(state, learner.game)
    return [
        EloRow(
            sha256=rating.sha256,
            sims=rating.sims,
            elo=rating.elo,
            margin=rating.margin,
            games=game_counts.get(rating.sha256, 0),
            version=learner.net_version(rating.sha256),
            role=net_role(learner, rating.sha256),
        )
        for rating in learner.ratings
    ]


def _build_model_row(learner: Learner, sha256: str, versions: NetVersionResolver) -> ModelRow:
    registry_entry = versions.stored.get(sha256)
    net = learner.nets.get(sha256)
    rating = learner.rating(sha256)
    if net is not None:
        size_bytes = net.size_bytes if registry_entry is None else registry_entry.size_bytes
        added_at = net.at
        parent = net.parent
    else:
        assert registry_entry is not None, "a listed net is in the state or in the registry"
        size_bytes = registry_entry.size_bytes
        added_at = registry_entry.registered_at.timestamp()
        parent = registry_entry.parent

    return ModelRow(
        game=learner.game,
        version=versions.listed.get(sha256),
        generation=versions.generations[sha256],
        registry_version=versions.registered.get(sha256),
        sha256=sha256,
        status="registered" if net is None else net.status.value,
        role=net_role(learner, sha256),
        elo=elo_at_promotion(learner, sha256) if rating is None else rating.elo,
        elo_margin=None if rating is None else rating.margin,
        at=added_at,
        size_bytes=size_bytes,
        arch=None if registry_entry is None else registry_entry.arch,
        parent=parent,
        path=None if registry_entry is None else f"versions/{sha256}.pth",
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
    """List the periods in which a net was champion, as far as the state remembers them."""
    return tuple(
        ChampionPeriodRow(since=reign.at, until=None if successor is None else successor.at)
        for reign, successor in zip_longest(learner.reigns, learner.reigns[1:])
        if reign.sha256 == sha256
    )


def _count_games_by_agent(state: ClusterState, game: str) -> Counter[str]:
    """Count each agent's games in the gauntlets and canaries that the state keeps."""
    counts = Counter[str]()
    for job in state.jobs.finished.values():
        if job.game != game:
            continue
        match job.outcome:
            case GauntletOutcome() as outcome:
                games_played = [(matchup.sha256, matchup.games) for matchup in outcome.rows]
                candidate = getattr(job.task, "candidate", "")
                games_played.append((candidate, sum(matchup.games for matchup in outcome.rows)))
            case CanaryOutcome() as outcome:
                rotations = ConfigKey.parse(game).players  # a block has one game for each rotation of the seats
                games_played = [(blocks.opponent, len(blocks.wins) * rotations) for blocks in outcome.blocks]
                games_played.append((getattr(job.task, "model", ""), sum(games for _, games in games_played)))
            case _:
                continue
        for sha256, games in games_played:
            counts[sha256] += games
    return counts
