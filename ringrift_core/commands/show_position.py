"""`ringrift show`: shows a position of a recorded game or of a stored match, as text or as a picture."""

from pathlib import Path

from ringrift_core.errors import InvalidArgumentError, RulesError, StorageError
from ringrift_core.evaluation.matches.match_file import read_match
from ringrift_core.game import Game
from ringrift_core.game.record_reader import GameRecord, read_records
from ringrift_core.play.annotated_replay import GameReplay
from ringrift_core.records.recorded_game import GAME_FORMAT, read_game

MATCH_FORMAT = "ringrift.match/1"
MATCH_FORMAT_PREFIX = MATCH_FORMAT.removesuffix("1")  # `read_match` knows which versions it can read


def show_position(target: str, svg: str | None) -> str:
    """Return the position FILE[:GAME[:PLY]] as text.

    If `svg` is a path, a picture is written there instead. If it is "-", the picture is returned.
    """
    path, game_id, ply = parse_position_target(target)
    game = Game.from_json(find_game_record(path, game_id), plies=ply)
    if svg is None:
        last = f"last ply: {game.plies[-1]}\n" if game.plies else ""
        status = f"{game.config_key}, turn {game.turn}, ply {len(game.plies)}, {game.phase}\n"
        if game.outcome:
            status = f"{game.config_key}: seat {game.outcome.winner} won by {game.outcome.reason}\n"
        return f"{status}{last}\n{game.text()}"

    picture = game.svg()
    if svg == "-":
        return picture
    out = Path(svg)
    try:
        out.parent.mkdir(parents=True, exist_ok=True)
        out.write_text(picture, encoding="utf-8")
    except OSError as error:
        raise StorageError(f"cannot write the picture: {error}") from None
    return f"{game.config_key} after ply {len(game.plies)}: {out}"


def parse_position_target(target: str) -> tuple[Path, str | None, int | None]:
    """Split FILE[:GAME[:PLY]]; a colon in the name of an existing file is part of the name."""
    parts = target.split(":")
    for path_length in range(len(parts), 0, -1):
        path = Path(":".join(parts[:path_length]))
        rest = parts[path_length:]
        if path.is_file() and len(rest) <= 2:
            ply = _parse_ply_number(rest[1]) if len(rest) > 1 else None
            game_id = rest[0] if rest else ""
            return path, game_id or None, ply
    raise StorageError("this file does not exist (use FILE, FILE:GAME or FILE:GAME:PLY)", path=target)


def _parse_ply_number(text: str) -> int:
    if not text.isdecimal():
        raise InvalidArgumentError(f"{text!r} is not a ply number; 0 is the start")
    return int(text)


def find_game_record(path: Path, game_id: str | None) -> GameRecord:
    """Return the game with this id from a file, or its first game if `game_id` is None.

    In a match, the id is the game's number. Raises StorageError if the file has no such game.
    """
    ids = []
    for _, record in read_records(path):
        if str(record.get("form")).startswith(MATCH_FORMAT_PREFIX):
            return load_match_game(path, game_id or "0")
        if record.get("form") == GAME_FORMAT:
            return load_recorded_game(path)
        if game_id is None or str(record.get("id")) == game_id:
            return record
        ids.append(str(record.get("id")))
    if not ids:
        raise StorageError(f"{path} contains no game")
    more = f" and {len(ids) - 5} more" if len(ids) > 5 else ""
    raise StorageError(f"{path} has no game {game_id!r}; it contains {', '.join(ids[:5])}{more}")


def load_recorded_game(path: Path) -> GameRecord:
    """Load a game that was recorded with search data. Raises StorageError if it cannot be replayed."""
    game = read_game(path)
    replay = GameReplay(game.config_key)
    replay.replay_decisions(game.choices, {}, complete=False)
    return replay.game.to_json(path.name.partition(".")[0])


def load_match_game(path: Path, game: str) -> GameRecord:
    """Game number `game` of a stored match; StorageError when there is none or it cannot be played."""
    match = read_match(path)
    if not (game.isdecimal() and len(game) < 10) or int(game) >= len(match.games):
        raise StorageError(f"{path} has no game {game!r}; its {len(match.games)} games are numbered from 0")
    replay = Game.start(match.config_key)
    try:
        for decision in match.games[int(game)].decisions:
            replay.decide(decision)
    except RulesError as error:
        raise StorageError(f"cannot replay game {game}: {error}", path=path) from None
    return replay.to_json(game)
