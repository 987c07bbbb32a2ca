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
from ringrift_core.evaluation.matches.match_file import StoredMatch, read_match
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.play import schemas as api
from ringrift_core.play.annotated_replay import GameReplay, build_board_shape, describe_ending, game_rule_thresholds
from ringrift_core.play.deciding_positions import list_gauntlet_matches
from ringrift_core.play.game_filter import GamesQuery, matches_query
from ringrift_core.play.schemas import GameMetadata, GameRow
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.records.recorded_game import KINDS, LIVE, SUFFIX, GameFile, SearchSummary, read_game
from ringrift_core.records.seat_info import SeatInfo
from ringrift_core.selfplay.played_game import FULL
from ringrift_core.selfplay.shard_io import Shard, read_shard
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_BYTES_MAX, MANIFEST_SUFFIX, ShardManifest
from ringrift_core.storage import is_read_error, read_bounded

PER_FILE = 8  # games listed per shard or match, unless the query names a net
CACHED_FILES_MAX = 128  # files whose rows stay in memory
FILES_READ_MAX = 100  # files read for one page; a shard takes about 10 ms
LIVE_TIMEOUT_S = 300.0  # a live game that is unchanged for this long belongs to a killed process
LIVE_MAX = 16
CACHED_REPLAYS_MAX = 16
NET = re.compile(r".* v([0-9]{1,9})")  # a net's name in a job, which ends in its version
GAME_ID = re.compile(r"([0-9a-f]{16})(?:\.([0-9]{1,6})|~([A-Za-z0-9._-]{1,64}))")


@dataclass(frozen=True, slots=True)
class GameFolders:
    """Where a node keeps games; each folder but `games` has a subfolder for each configuration."""

    node: str
    games: Path  # recorded games
    results: Path
    shards: Path
    fetched: Path  # shards of other nodes; their games can be replayed here, but only those nodes list them


class GameSourceFile(NamedTuple):
    """A file with games."""

    at: float  # modification time, in Unix seconds
    path: Path
    game: str
    read: Callable[["GameArchive", "GameSourceFile"], tuple[GameRow, ...]]


class GameArchive:
    """Lists and replays games; it reads the disk at each call, and caches the results for the latest files."""

    def __init__(self, folders: GameFolders, wall: Callable[[], float]) -> None:
        """Read from `folders`. `wall` returns Unix seconds, which are compared with the times of files."""
        self._folders = folders
        self._wall = wall
        self._row_cache: dict[Path, tuple[float, tuple[GameRow, ...]]] = {}
        self._replays: dict[str, GameReplay] = {}  # by file name, which a live game keeps when it is recorded

    # ---- lists ----

    def list_games(self, query: GamesQuery) -> api.GamesResponse:
        """Return a page of games, newest first. It may be short, since at most FILES_READ_MAX files are read."""
        rows: list[GameRow] = []
        end_cursor = ""
        reads_left = FILES_READ_MAX
        sources = sorted(self._iter_source_files(query), key=lambda file: -file.at)
        for source in sources:
            if query.after is not None and source.at > query.after[0]:
                continue
            if reads_left == 0 or (len(rows) > query.limit and source.at < rows[-1].at):
                end_cursor = api.format_cursor(source.at, "")
                break
            if source.path not in self._row_cache:
                reads_left -= 1
            rows += self._list_matching_games(source, query)
        return api.paginate_games(rows, end_cursor, query.limit, (source.game for source in sources))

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
                modified_at = path.stat().st_mtime
                if self._wall() - modified_at > LIVE_TIMEOUT_S:
                    path.unlink(missing_ok=True)
                elif path.name.endswith(SUFFIX):
                    files.append((modified_at, path))
        return [path for _, path in sorted(files, reverse=True)]

    def _iter_source_files(self, query: GamesQuery) -> Iterator[GameSourceFile]:
        """Yield the files that may hold games for a query.

        Shards and matches are included only if the query names a net, or if the configuration has no recorded games.
        """
        folders = self._folders
        if query.gate:
            for path in list_gauntlet_matches(folders.results, query.model or ""):
                with suppress(OSError):  # another node has the match
                    yield GameSourceFile(path.stat().st_mtime, path, path.parent.name, GameArchive._list_match_games)
            return
        for kind in KINDS if query.kind is None else (query.kind,):
            recorded = list(_scan_folder(folders.games / kind, SUFFIX, None, GameArchive._summarize_game_file))
            yield from recorded
            recorded_configs = set() if query.model else {source.game for source in recorded}
            for game in map(str, CONFIG_KEYS) if query.game is None else (query.game,):
                if kind == "gauntlet" and game not in recorded_configs:
                    yield from _scan_folder(
                        folders.results / game, MANIFEST_SUFFIX, game, GameArchive._list_match_games
                    )
                if kind == "selfplay" and game not in recorded_configs:
                    yield from _scan_folder(folders.shards / game, MANIFEST_SUFFIX, game, GameArchive._list_shard_games)

    def _list_matching_games(self, source: GameSourceFile, query: GamesQuery) -> tuple[GameRow, ...]:
        if query.game not in {None, source.game}:
            return ()

        # Popping and reinserting an entry keeps the cache ordered by last use.
        cached_mtime, rows = self._row_cache.pop(source.path, (-1.0, ()))
        if cached_mtime != source.at:
            try:
                rows = source.read(self, source)
            except StorageError as error:
                if is_read_error(error):  # not cached, so that the next request tries again
                    return ()
                rows = ()
        self._row_cache[source.path] = source.at, rows
        while len(self._row_cache) > CACHED_FILES_MAX:
            del self._row_cache[next(iter(self._row_cache))]

        listed_rows = rows if query.model else rows[-PER_FILE:]
        return tuple(row for row in listed_rows if matches_query(row, query))

    def _summarize_game_file(self, source: GameSourceFile) -> tuple[GameRow, ...]:
        game = read_game(source.path)
        end = game.end
        if end is None:
            return ()
        meta = self._game_file_metadata(source.path, game, source.at)
        chances = (summary.values[end.winner - 1] for summary in game.findings.values())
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
        # Only fully searched choices have root values, so count those to split the values by game.
        samples_before_choice = np.cumsum(np.append(0, (columns.flags & FULL) != 0))
        game_starts = np.cumsum(columns.counts[:-1], dtype=np.int64)
        values = np.split(columns.root_values, samples_before_choice[game_starts])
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
        """Return a game with its plies from `first` on. Raises the same errors as `replay_game`."""
        meta, replay = self.replay_game(game_id)
        return api.GameRecording(
            **dict(meta),
            board=build_board_shape(replay.board),
            limits=game_rule_thresholds(replay.game),
            ending=describe_ending(replay.game, meta.reason),
            start={},
            continued_at=replay.continued_at,
            plies=tuple(replay.plies[first:]),
        )

    def _find_and_replay_file(self, stem: str, node: str) -> tuple[GameMetadata, GameReplay]:
        if node == self._folders.node:
            for kind in (LIVE, *KINDS):
                for path in (self._folders.games / kind).glob(f"*-{stem}{SUFFIX}"):
                    try:
                        return self._replay_file(path)
                    except StorageError, OSError:
                        if path.exists():  # otherwise the live game has just been moved or deleted
                            raise
        raise MissingGameError(f"the game {stem}~{node}", node=node)

    def _replay_file(self, path: Path) -> tuple[GameMetadata, GameReplay]:
        """Replay a recorded game, continuing from its cached replay if there is one."""
        modified_at = _mtime(path)
        game = read_game(path)
        replay = self._replays.pop(path.name, None)
        if replay is None or tuple(choice.id for choice in replay.choices) != game.choices[: len(replay.choices)]:
            replay = GameReplay(game.config_key)
        replay.continued_at = game.continued_at
        replay.replay_decisions(game.choices[len(replay.choices) :], game.findings, complete=False)

        self._replays[path.name] = replay
        while len(self._replays) > CACHED_REPLAYS_MAX:
            del self._replays[next(iter(self._replays))]
        meta = self._game_file_metadata(path, game, modified_at)
        return _verify_replay(meta, replay, None if game.end is None else game.end.plies)

    def _replay_from_match(self, path: Path, number: int) -> tuple[GameMetadata, GameReplay]:
        modified_at = _mtime(path)
        match = read_match(path)
        if number >= len(match.games):
            raise MissingGameError(f"the game {path.stem}.{number}")
        stored_game = match.games[number]
        replay = GameReplay(match.config_key)
        replay.replay_decisions(stored_game.decisions, {}, complete=True)
        source = GameSourceFile(modified_at, path, match.config_key, GameArchive._list_match_games)
        return _verify_replay(self._match_game_metadata(match, number, source), replay, stored_game.plies)

    def _find_merged_shard(self, stem: str) -> Iterator[tuple[Path, int]]:
        """Yield each shard into which the shard `stem` was merged, with the number of its first game there."""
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
        modified_at = _mtime(path.with_suffix(MANIFEST_SUFFIX))
        shard = read_shard(path)
        if number >= len(shard):
            raise MissingGameError(f"the game {path.stem}.{number}")
        header = shard.manifest.header
        columns = shard.columns
        first_choice = int(columns.counts[:number].sum())
        choice_range = slice(first_choice, first_choice + int(columns.counts[number]))

        # Only fully searched choices have root values.
        searched_choices = np.flatnonzero(columns.flags[choice_range] & FULL)
        first_sample = int((columns.flags[:first_choice] & FULL != 0).sum())
        values = columns.root_values[first_sample : first_sample + len(searched_choices)].astype(float).tolist()
        findings = {
            int(choice): SearchSummary(values=tuple(chances))
            for choice, chances in zip(searched_choices, values, strict=True)
        }

        replay = GameReplay(header.config_key, swap=header.swap)
        replay.replay_decisions(columns.choices[choice_range].tolist(), findings, complete=False)
        return _verify_replay(self._shard_game_metadata(shard, number, modified_at), replay, int(columns.plies[number]))

    # ---- metadata (seats and winner are by agent here; `_verify_replay` converts them to the final seats) ----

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
            searched=any(summary.top for summary in game.findings.values()),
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
    """The game is not on this node. It may be on `node`, or on any node that has the file `stem`."""

    def __init__(self, what: str, *, stem: str = "", node: str = "") -> None:
        super().__init__(f"{what} was not found; only the latest games are kept")
        self.stem = stem
        self.node = node


def parse_game_id(game_id: str) -> tuple[str, int | None, str]:
    """Split a game id into the file's stem, the game's number in the file, and the node that has it.

    A recorded game has the number None. A game of a shard or match has the node "", since any node may have the file.
    Raises InvalidArgumentError if the id is malformed.
    """
    match = GAME_ID.fullmatch(game_id)
    if match is None:
        raise InvalidArgumentError(f"{game_id[:80]!r} is not a game id; GET /games lists them")
    stem, number, node = match.groups()
    return stem, None if number is None else int(number), node or ""


def build_game_list_entry(meta: GameMetadata, replay: GameReplay) -> GameRow:
    """The row of a game that was replayed."""
    return GameRow(**dict(meta), plies=len(replay.plies))


def agent_seat_info(agent: MatchAgent) -> SeatInfo:
    """Convert an agent of a match to the API's description of a seat."""
    return SeatInfo(name=agent.name, sha256=agent.sha256, version=agent.version, sims=agent.sims, search=agent.search)


def _shard_seat_infos(manifest: ShardManifest, players: list[int]) -> tuple[SeatInfo, ...]:
    sims = manifest.header.search.get("sims")
    search = manifest.header.search.get("search_version")
    seats = []
    for index in players:
        player = manifest.header.players[index]
        version_match = NET.fullmatch(player.name)
        seat = SeatInfo(
            name=player.name,
            sha256=player.sha256,
            search=search if isinstance(search, int) else 1,
            version=None if version_match is None else int(version_match[1]),
            sims=sims if type(sims) is int else None,
        )
        seats.append(seat)
    return tuple(seats)


def _mtime(path: Path) -> float:
    """When a file was last changed; StorageError if it is gone. Call it before the read, as files get deleted."""
    try:
        return path.stat().st_mtime
    except OSError as error:
        raise StorageError(f"cannot be read: {error.strerror}", path=path) from error


def _scan_folder(
    folder: Path, suffix: str, game: str | None, read: Callable[[GameArchive, GameSourceFile], tuple[GameRow, ...]]
) -> Iterator[GameSourceFile]:
    """Yield a folder's files with a suffix. If `game` is None, it is taken from the start of each name."""
    for path in folder.glob(f"*{suffix}"):
        with suppress(OSError):
            yield GameSourceFile(path.stat().st_mtime, path, game or path.name.partition("-")[0], read)


def _upset_score(chances: Iterable[float]) -> int | None:
    """Return 100 minus the winner's lowest win chance in percent, or None if no position was searched."""
    lowest_chance = min(chances, default=None)
    return None if lowest_chance is None else round(100 * (1 - lowest_chance))


def _verify_replay(meta: GameMetadata, replay: GameReplay, plies: int | None) -> tuple[GameMetadata, GameReplay]:
    """Complete a game's metadata from its replay. Raises StorageError if the game does not end as recorded."""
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
