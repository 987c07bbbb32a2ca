"""GameArchive: the games in the folders of a node, as a list and one by one.

ID~NODE        a recorded game with search data, in its own file on that node
STEM.NUMBER    a game of a shard or a stored match, on every node that has the file
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import numpy as np

from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.evaluation.matches.match_file import MatchAgent, StoredMatch, read_match
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.play import schemas as api
from ringrift_core.play.annotated_replay import GameReplay, build_board_shape, describe_ending, game_rule_thresholds
from ringrift_core.play.game_filter import GamesQuery, matches_query
from ringrift_core.play.recorded_game import KINDS, LIVE, SUFFIX, GameFile, SearchSummary, read_game
from ringrift_core.play.schemas import GameMetadata, GameRow
from ringrift_core.selfplay.played_game import FULL
from ringrift_core.selfplay.shard_io import Shard, read_shard
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_BYTES_MAX, MANIFEST_SUFFIX, ShardManifest
from ringrift_core.storage import is_read_error, read_bounded

PER_FILE = 8  # games of a shard or match in lists that are not about one net
CACHED_FILES_MAX = 128  # whose rows stay in memory
FILES_READ_MAX = 100  # for one page; a shard takes some 10 ms
LIVE_TIMEOUT_S = 300.0  # without a change after which a live game belongs to a process that was killed
LIVE_MAX = 16
CACHED_REPLAYS_MAX = 16
NET = re.compile(r".* v([0-9]{1,9})")  # how jobs name nets
GAME_ID = re.compile(r"([0-9a-f]{16})(?:\.([0-9]{1,6})|~([A-Za-z0-9._-]{1,64}))")


@dataclass(frozen=True, slots=True)
class GameFolders:
    """Where a node keeps games; each folder but `games` has a subfolder for each configuration."""

    node: str
    games: Path  # recorded ones
    results: Path
    shards: Path
    fetched: Path  # shards of other nodes, which list them themselves


class GameSourceFile(NamedTuple):
    """A file with games."""

    at: float
    path: Path
    game: str
    read: Callable[["GameArchive", "GameSourceFile"], tuple[GameRow, ...]]


class GameArchive:
    """Lists and replays games; it reads the disk at each call, and caches the results for the latest files."""

    def __init__(self, folders: GameFolders, wall: Callable[[], float]) -> None:
        """`wall`: unix seconds, as the times of files."""
        self._folders = folders
        self._wall = wall
        self._row_cache: dict[Path, tuple[float, tuple[GameRow, ...]]] = {}
        self._replays: dict[str, GameReplay] = {}  # by file name, which a live game keeps when it is recorded

    # ---- lists ----

    def list_games(self, query: GamesQuery) -> api.GamesResponse:
        """A page of games, newest first; it is short if FILES_READ_MAX files had too few."""
        rows: list[GameRow] = []
        end = ""
        unread = FILES_READ_MAX
        for source in sorted(self._iter_source_files(query), key=lambda it: -it.at):
            if query.after is not None and source.at > query.after[0]:
                continue
            if unread == 0 or (len(rows) > query.limit and source.at < rows[-1].at):
                end = api.format_cursor(source.at, "")
                break
            unread -= source.path not in self._row_cache
            rows += self._list_matching_games(source, query)
        return api.paginate_games(rows, end, query.limit)

    def list_live_games(self) -> tuple[GameRow, ...]:
        """The games that jobs of this node play now, with their plies so far."""
        rows = []
        for path in self._prune_and_list_live_files()[:LIVE_MAX]:
            with suppress(StorageError):
                rows.append(build_game_list_entry(*self._replay_file(path)))
        return tuple(rows)

    def _prune_and_list_live_files(self) -> list[Path]:
        files = []
        for path in (self._folders.games / LIVE).glob("*"):
            with suppress(OSError):
                at = path.stat().st_mtime
                if self._wall() - at > LIVE_TIMEOUT_S:
                    path.unlink(missing_ok=True)
                elif path.name.endswith(SUFFIX):
                    files.append((at, path))
        return [path for _, path in sorted(files, reverse=True)]

    def _iter_source_files(self, query: GamesQuery) -> Iterator[GameSourceFile]:
        """Shards and matches count only if all games of a net are requested, or if none has search data."""
        folders = self._folders
        for kind in KINDS if query.kind is None else (query.kind,):
            recorded = list(_scan_folder(folders.games / kind, SUFFIX, None, GameArchive._summarize_game_file))
            yield from recorded
            sampled = set() if query.model else {source.game for source in recorded}
            for game in map(str, CONFIG_KEYS) if query.game is None else (query.game,):
                if kind == "gauntlet" and game not in sampled:
                    yield from _scan_folder(
                        folders.results / game, MANIFEST_SUFFIX, game, GameArchive._list_match_games
                    )
                if kind == "selfplay" and game not in sampled:
                    yield from _scan_folder(folders.shards / game, MANIFEST_SUFFIX, game, GameArchive._list_shard_games)

    def _list_matching_games(self, source: GameSourceFile, query: GamesQuery) -> tuple[GameRow, ...]:
        if query.game not in {None, source.game}:
            return ()
        at, rows = self._row_cache.pop(source.path, (-1.0, ()))
        if at != source.at:
            try:
                rows = source.read(self, source)
            except StorageError as error:
                if is_read_error(error):  # not cached, so that the next request tries again
                    return ()
                rows = ()
        self._row_cache[source.path] = source.at, rows
        while len(self._row_cache) > CACHED_FILES_MAX:
            del self._row_cache[next(iter(self._row_cache))]
        return tuple(row for row in (rows if query.model else rows[-PER_FILE:]) if matches_query(row, query))

    def _summarize_game_file(self, source: GameSourceFile) -> tuple[GameRow, ...]:
        game = read_game(source.path)
        end = game.end
        if end is None:
            return ()
        meta = self._game_file_metadata(source.path, game, source.at)
        chances = (it.values[end.winner - 1] for it in game.findings.values())
        return (GameRow(**dict(meta), plies=end.plies, surprise=_upset_score(chances)),)

    def _list_match_games(self, source: GameSourceFile) -> tuple[GameRow, ...]:
        match = read_match(source.path)
        return tuple(
            GameRow(**dict(self._match_game_metadata(match, number, source)), plies=game.plies)
            for number, game in enumerate(match.games)
        )

    def _list_shard_games(self, source: GameSourceFile) -> tuple[GameRow, ...]:
        shard = read_shard(source.path)
        columns = shard.columns
        searched = np.cumsum(np.append(0, columns.flags & FULL != 0))  # before each choice
        values = np.split(columns.root_values, searched[np.cumsum(columns.counts[:-1], dtype=np.int64)])
        return tuple(
            GameRow(
                **dict(self._shard_game_metadata(shard, number, source.at)),
                plies=plies,
                surprise=_upset_score(values[number][:, columns.winners[number] - 1].tolist()),
            )
            for number, plies in enumerate(columns.plies.tolist())
        )

    # ---- one game ----

    def replay_game(self, game_id: str) -> tuple[GameMetadata, GameReplay]:
        """Replay a game; InvalidArgumentError for a malformed id, StorageError if the game is missing or damaged."""
        stem, number, node = parse_game_id(game_id)
        if number is None:
            return self._find_and_replay_file(stem, node)
        for game in map(str, CONFIG_KEYS):
            for parent in (self._folders.shards, self._folders.fetched):
                path = parent / game / f"{stem}{ARRAYS_SUFFIX}"
                if path.exists():
                    return self._replay_from_shard(path, number)
            path = self._folders.results / game / f"{stem}.json"
            if path.exists():
                return self._replay_from_match(path, number)
        if (merged := next(self._find_merged_shard(stem), None)) is not None:
            path, first = merged
            return self._replay_from_shard(path, first + number)
        raise MissingGameError(f"the game {game_id}", stem=stem)

    def get_recording(self, game_id: str, first: int = 0) -> api.GameRecording:
        """A game with its plies from `first` on; errors as `replay_game`."""
        meta, replay = self.replay_game(game_id)
        return api.GameRecording(
            **dict(meta),
            board=build_board_shape(replay.board),
            limits=game_rule_thresholds(replay.game),
            ending=describe_ending(replay.game, meta.reason),
            start={},
            plies=tuple(replay.plies[first:]),
        )

    def _find_and_replay_file(self, stem: str, node: str) -> tuple[GameMetadata, GameReplay]:
        if node == self._folders.node:
            for kind in (LIVE, *KINDS):
                for path in (self._folders.games / kind).glob(f"*-{stem}{SUFFIX}"):
                    try:
                        return self._replay_file(path)
                    except (StorageError, OSError):
                        if path.exists():  # else it is recorded by now, or deleted
                            raise
        raise MissingGameError(f"the game {stem}~{node}", node=node)

    def _replay_file(self, path: Path) -> tuple[GameMetadata, GameReplay]:
        """A game in its own file; one that was replayed before is only continued."""
        at = _mtime(path)
        game = read_game(path)
        replay = self._replays.pop(path.name, None)
        if replay is None or tuple(it.id for it in replay.choices) != game.choices[: len(replay.choices)]:
            replay = GameReplay(game.config_key)
        replay.replay_decisions(game.choices[len(replay.choices) :], game.findings, complete=False)
        self._replays[path.name] = replay
        while len(self._replays) > CACHED_REPLAYS_MAX:
            del self._replays[next(iter(self._replays))]
        meta = self._game_file_metadata(path, game, at)
        return _verify_replay(meta, replay, None if game.end is None else game.end.plies)

    def _replay_from_match(self, path: Path, number: int) -> tuple[GameMetadata, GameReplay]:
        at = _mtime(path)
        match = read_match(path)
        if number >= len(match.games):
            raise MissingGameError(f"the game {path.stem}.{number}")
        played = match.games[number]
        replay = GameReplay(match.config_key)
        replay.replay_decisions(played.decisions, {}, complete=True)
        source = GameSourceFile(at, path, match.config_key, GameArchive._list_match_games)
        return _verify_replay(self._match_game_metadata(match, number, source), replay, played.plies)

    def _find_merged_shard(self, stem: str) -> Iterator[tuple[Path, int]]:
        """The merged shard that has the games of a former one, and the number of its first game there."""
        for game in map(str, CONFIG_KEYS):
            for parent in (self._folders.shards, self._folders.fetched):
                for path in (parent / game).glob(f"*{MANIFEST_SUFFIX}"):
                    with suppress(StorageError):
                        content = read_bounded(path, MANIFEST_BYTES_MAX)
                        if stem.encode() in content and path.stem != stem:
                            parts = ShardManifest.parse(content).parts
                            stems = [part.stem for part in parts]
                            if stem in stems:
                                yield path, sum(part.games for part in parts[: stems.index(stem)])

    def _replay_from_shard(self, path: Path, number: int) -> tuple[GameMetadata, GameReplay]:
        at = _mtime(path.with_suffix(MANIFEST_SUFFIX))
        shard = read_shard(path)
        if number >= len(shard):
            raise MissingGameError(f"the game {path.stem}.{number}")
        header = shard.manifest.header
        columns = shard.columns
        first = int(columns.counts[:number].sum())
        chosen = slice(first, first + int(columns.counts[number]))
        full = np.flatnonzero(columns.flags[chosen] & FULL)
        sample = int((columns.flags[:first] & FULL != 0).sum())
        values = columns.root_values[sample : sample + len(full)].astype(float).tolist()
        findings = {int(at): SearchSummary(values=tuple(it)) for at, it in zip(full, values, strict=True)}
        replay = GameReplay(header.config_key, swap=header.swap)
        replay.replay_decisions(columns.choices[chosen].tolist(), findings, complete=False)
        return _verify_replay(self._shard_game_metadata(shard, number, at), replay, int(columns.plies[number]))

    # ---- metadata: seats are those of the start, and the winner is an agent, until a replay has seen a swap ----

    def _game_file_metadata(self, path: Path, game: GameFile, at: float) -> GameMetadata:
        return GameMetadata(
            id=f"{path.name.removesuffix(SUFFIX).rpartition('-')[2]}~{self._folders.node}",
            game=game.config_key,
            kind=game.kind,
            node=self._folders.node,
            at=at,
            seats=game.agents,
            winner=None if game.end is None else game.end.winner,
            reason=None if game.end is None else game.end.reason,
            turns=None,
            searched=any(it.top for it in game.findings.values()),
        )

    def _match_game_metadata(self, match: StoredMatch, number: int, source: GameSourceFile) -> GameMetadata:
        game = match.games[number]
        players = match.players
        return GameMetadata(
            id=f"{source.path.stem}.{number}",
            game=match.config_key,
            kind="gauntlet",
            node=self._folders.node,
            at=source.at,
            seats=tuple(agent_seat_info(match.agents[(agent + game.rotation) % players]) for agent in range(players)),
            winner=(game.winner - game.rotation) % players + 1,
            reason=game.reason,
            turns=None,
            searched=False,
        )

    def _shard_game_metadata(self, shard: Shard, number: int, at: float) -> GameMetadata:
        columns = shard.columns
        manifest = shard.manifest
        return GameMetadata(
            id=f"{manifest.stem}.{number}",
            game=str(manifest.header.config_key),
            kind="selfplay",
            node=self._folders.node,
            at=at,
            seats=_shard_seat_infos(manifest, columns.players[number].tolist()),
            winner=int(columns.winners[number]),
            reason=END_REASONS[columns.reasons[number]],
            turns=None,
            searched=False,
        )


class MissingGameError(StorageError):
    """The game is not on this node, but maybe on `node`, or on those with the file `stem`."""

    def __init__(self, what: str, *, stem: str = "", node: str = "") -> None:
        super().__init__(f"{what} was not found; only the latest games are kept")
        self.stem = stem
        self.node = node


def parse_game_id(game_id: str) -> tuple[str, int | None, str]:
    """The file name, the number of the game in it and the node that has it; InvalidArgumentError if malformed.

    Either the number is None, or the node is "": any node that has the file.
    """
    match = GAME_ID.fullmatch(game_id)
    if match is None:
        raise InvalidArgumentError(f"{game_id[:80]!r} is not a game id; GET /games lists them")
    stem, number, node = match.groups()
    return stem, None if number is None else int(number), node or ""


def build_game_list_entry(meta: GameMetadata, replay: GameReplay) -> GameRow:
    """The row of a game that was replayed."""
    return GameRow(**dict(meta), plies=len(replay.plies))


def agent_seat_info(agent: MatchAgent) -> api.SeatInfo:
    """An agent of a match."""
    return api.SeatInfo(
        name=agent.name, sha256=agent.sha256, version=agent.version, sims=agent.sims, search=agent.search
    )


def _shard_seat_infos(manifest: ShardManifest, players: list[int]) -> tuple[api.SeatInfo, ...]:
    sims = manifest.header.search.get("sims")
    search = manifest.header.search.get("search_version")
    table = manifest.header.players
    versions = [NET.fullmatch(player.name) for player in table]
    return tuple(
        api.SeatInfo(
            name=table[it].name,
            sha256=table[it].sha256,
            search=search if isinstance(search, int) else 1,
            version=None if (match := versions[it]) is None else int(match[1]),
            sims=sims if type(sims) is int else None,
        )
        for it in players
    )


def _mtime(path: Path) -> float:
    """When a file was last changed; StorageError if it is gone. Call it before the read, as files get deleted."""
    try:
        return path.stat().st_mtime
    except OSError as error:
        raise StorageError(f"{path}: cannot be read: {error.strerror}") from error


def _scan_folder(
    folder: Path, suffix: str, game: str | None, read: Callable[[GameArchive, GameSourceFile], tuple[GameRow, ...]]
) -> Iterator[GameSourceFile]:
    """The files of a folder; without `game` their names begin with it."""
    for path in folder.glob(f"*{suffix}"):
        with suppress(OSError):
            yield GameSourceFile(path.stat().st_mtime, path, game or path.name.partition("-")[0], read)


def _upset_score(chances: Iterable[float]) -> int | None:
    """`GameRow.surprise`, from the winner's chances in the positions that were searched."""
    least = min(chances, default=None)
    return None if least is None else round(100 * (1 - least))


def _verify_replay(meta: GameMetadata, replay: GameReplay, plies: int | None) -> tuple[GameMetadata, GameReplay]:
    """The metadata, updated from the replay; StorageError if the game ends otherwise than recorded."""
    outcome = replay.game.outcome
    agents = replay.game.agent_of_seat
    winner, reason = (None, None) if outcome is None else (outcome.winner_agent, outcome.reason)
    if outcome is None and meta.reason == api.RESIGNED:
        winner = meta.winner
        reason = meta.reason
    if plies is not None and (winner, reason, len(replay.plies)) != (meta.winner, meta.reason, plies):
        raise StorageError(f"invalid record: when replayed, game {meta.id} does not end as recorded")
    update = {
        "seats": tuple(meta.seats[agent - 1] for agent in agents),
        "winner": None if winner is None else agents.index(winner) + 1,
        "reason": reason,
        "turns": replay.game.turn,
    }
    return meta.model_copy(update=update), replay
