"""Nets and ratings as rows for people and scripts; pure, except that listing nets reads the registry."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import zip_longest

from managers.audit.valid_ratings import with_valid_ratings
from managers.promotion.net_resolver import KnownNet, match_nets, net_role
from managers.promotion.net_versions import NetVersionResolver
from managers.report.learning.records import ChampionPeriodRow, EloRow, ModelRow
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import net_status_reason
from managers.state.records.learners import Learner
from managers.state.records.rating_lookups import elo_at_promotion, last_old_scale_elo, result_against_bundled
from managers.state.records.tasks import CanaryOutcome, GauntletOutcome
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import NET_SIMS
from ringrift_core.registry import ModelRegistry
from ringrift_core.text_normalization import normalize_keyword

MODELS_MAX = 5000  # a response lists at most this many nets, which is more than can have a name or a reign
SEARCH_DIGITS_MIN = 4  # a shorter word of a search is not taken for the start of a digest


@dataclass(frozen=True, slots=True)
class IndexedNet(KnownNet):
    """The facts by which a net is found and sorted."""

    at: float
    note: str
    is_always_listed: bool  # it has a name, is the current net, or is or was champion


class NetIndex:
    """All nets of some games, the latest first. Rows are expensive, so they are built only on request."""

    def __init__(self, state: ClusterState, registry: ModelRegistry, games: Iterable[str]) -> None:
        """Index the nets of the state and the registry. Raise StorageError if the registry cannot be read."""
        self._state = with_valid_ratings(state)
        self._rows: dict[IndexedNet, ModelRow] = {}  # requests that share the index also share its rows
        self._versions = {game: NetVersionResolver(state.learner(game), registry) for game in games}
        self.nets = [net for game in self._versions for net in self._index_game(game)]
        self.nets.sort(key=lambda net: -net.at)

    def search(self, game: str | None = None, text: str | None = None) -> list[IndexedNet]:
        """Return the nets that a text names, or that match all of its words. An omitted argument matches all nets."""
        nets = [net for net in self.nets if game in {None, net.game}]
        if not text:
            return nets
        named_digests = {net.sha256 for net in match_nets(nets, text)}
        words = normalize_keyword(text).split()
        return [net for net in nets if net.sha256 in named_digests or all(_matches_word(net, word) for word in words)]

    def build_row(self, net: IndexedNet) -> ModelRow:
        """Build the row of one net."""
        if net not in self._rows:
            self._rows[net] = _build_model_row(self._state.learner(net.game), net.sha256, self._versions[net.game])
        return self._rows[net]

    def build_listing(self, nets: Iterable[IndexedNet], limit: int) -> tuple[ModelRow, ...]:
        """Build the rows of the first `limit` nets, and of all further ones that are always listed."""
        wanted_nets = [net for rank, net in enumerate(nets) if rank < limit or net.is_always_listed]
        # Beyond MODELS_MAX, the oldest of the other nets make room for those that are always listed.
        by_priority = sorted(wanted_nets, key=lambda net: not net.is_always_listed)
        dropped_nets = set(by_priority[MODELS_MAX:])
        return tuple(self.build_row(net) for net in wanted_nets if net not in dropped_nets)

    def _index_game(self, game: str) -> Iterable[IndexedNet]:
        learner = self._state.learner(game)
        versions = self._versions[game]
        important_digests = {learner.current, *(reign.sha256 for reign in learner.reigns)}
        for sha256 in versions.generations:
            net = learner.nets.get(sha256)
            name = "" if net is None else net.name
            yield IndexedNet(
                game=game,
                sha256=sha256,
                name=name,
                version=versions.generations.get(sha256),
                role=net_role(learner, sha256),
                at=versions.stored[sha256].registered_at.timestamp() if net is None else net.at,
                note="" if net is None else net.note,
                is_always_listed=bool(name) or sha256 in important_digests,
            )


def list_model_rows(state: ClusterState, registry: ModelRegistry, games: tuple[str, ...]) -> tuple[ModelRow, ...]:
    """List all nets of these games, the latest first. Raise StorageError if the registry cannot be read."""
    index = NetIndex(state, registry, games)
    return tuple(map(index.build_row, index.nets))


def list_elo_rows(state: ClusterState, game: str) -> tuple[EloRow, ...]:
    """List the latest ratings of a game, the best first. They are all on one scale."""
    learner = with_valid_ratings(state).learner(game)
    rows = _list_ladder_rows(learner) or _list_old_scale_rows(state, learner)
    return tuple(sorted(rows, key=lambda row: -row.elo))


def rated_digests(learner: Learner) -> set[str]:
    """Return the nets and players that have a ladder rating or, if none has, a rating on the old scale."""
    return set(learner.ladder_ratings) or {rating.sha256 for rating in learner.ratings}


def superseded_elo(learner: Learner, sha256: str) -> float | None:
    """Return a net's last Elo from before its game was rated on the ladder. It is None until that switch."""
    return None if learner.elo_scale == "old" else last_old_scale_elo(learner, sha256)


def _matches_word(net: IndexedNet, word: str) -> bool:
    if word in {net.game, net.role, f"v{net.version}"}:
        return True
    if len(word) >= SEARCH_DIGITS_MIN and net.sha256.startswith(word):
        return True
    return word in normalize_keyword(f"{net.name} {net.note}")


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
        version=versions.generations.get(sha256),
        generation=versions.generations[sha256],
        registry_version=None if registry_entry is None else registry_entry.version,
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
