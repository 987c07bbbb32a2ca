"""Reads files of game records and checks their structure (docs/formats/game-record.md).

Games recorded by the reference engine ("traces", with the legal plies and the state of every ply) and our own records
(plies only) have the same header, so one reader handles both. `Game.from_json` replays them, `Game.to_json` writes one.
"""

import gzip
import json
import re
import zlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from io import BufferedIOBase
from pathlib import Path
from typing import Any

from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.storage import UnreadableError
from ringrift_core.text_normalization import normalize_keyword

GameRecord = dict[str, Any]
RECORD_VERSION = 1
WHOLE_BYTES_MAX = 1 << 28  # most bytes parsed at once: one line, or the rest of a file with multi-line games
GZIP = b"\x1f\x8b"  # first bytes of a compressed file; its name may not end in .gz
# Finds the first character of the next JSON value. Concatenated files may have byte-order marks between values.
VALUE_START = re.compile(r"[^\s\ufeff]")
SHOWN_CHARS_MAX = 24  # characters of wrong input that an error message quotes


class _DuplicateKeyError(ValueError):
    """A JSON object repeats a key. `json` would silently keep its last value."""


def read_records(path: Path) -> Iterator[tuple[int, GameRecord]]:
    """Yield (line number, record) for every game of a file. Raises a StorageError that names a bad line.

    A file with one game per line is read line by line, so it may have any length. From the first line that is not a
    game, the rest is read at once: it may have games on several lines, or lists of games.
    """
    line_number = 0
    try:
        with path.open("rb") as file:
            lines = gzip.GzipFile(fileobj=file) if file.peek(len(GZIP)).startswith(GZIP) else file
            for line_number, line in enumerate(_bounded_lines(lines), 1):
                record = _parse_record_line(line)
                if record is not None:
                    yield line_number, record
                elif not line.isspace():
                    rest = line + lines.read(WHOLE_BYTES_MAX + 1 - len(line))
                    yield from _parse_multiline_records(path, line_number, rest)
    except FileNotFoundError:
        raise StorageError("this file does not exist", path=path) from None
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise StorageError(f"damaged after line {line_number}: {error}", path=path) from error
    except OSError as error:
        raise UnreadableError(f"cannot be read: {error.strerror}", path=path) from error


def _bounded_lines(file: BufferedIOBase) -> Iterator[bytes]:
    """Yield the lines of a file, cutting those that are too long just past the limit."""
    while line := file.readline(WHOLE_BYTES_MAX + 1):
        yield line


def _parse_record_line(line: bytes) -> GameRecord | None:
    """Parse a line as one game. Return None if it is not a JSON object in UTF-8."""
    try:
        record = json.loads(line.decode(), object_pairs_hook=_to_dict)
    except ValueError, RecursionError:
        return None
    return record if isinstance(record, dict) else None


def _parse_multiline_records(path: Path, first: int, content: bytes) -> Iterator[tuple[int, GameRecord]]:
    """Yield (line number, record) for `content`, which begins at line `first`; games of a list get the list's line."""
    if len(content) > WHOLE_BYTES_MAX:
        raise StorageError(
            f"{path}:{first}: a file over {WHOLE_BYTES_MAX >> 20} MiB must be UTF-8 with one game per line; put "
            "each game on its own line"
        )
    try:
        text = decode_text(content, str(path) if first == 1 else f"{path} from line {first} on")
        for line, value in _iter_json_values(text):
            for record in value if isinstance(value, list) else [value]:
                if not isinstance(record, dict):
                    raise StorageError(f"{path}:{first + line}: a game must be a JSON object")
                yield first + line, record
    except RecursionError:
        raise StorageError(f"{path}:{first}: the JSON is nested too deeply to be a game record") from None
    except json.JSONDecodeError as error:
        excerpt = error.doc[error.pos :][:SHOWN_CHARS_MAX]
        location = f"column {error.colno}, {excerpt!r}" if excerpt else "its end"
        raise StorageError(f"{path}:{first + error.lineno - 1}: not valid JSON: {error.msg}, at {location}") from None
    except _DuplicateKeyError as error:
        raise StorageError(f"from line {first} on, a game has the key {error} twice; remove one", path=path) from None
    except ValueError as error:
        raise StorageError(str(error)) from None


def _to_dict(pairs: list[tuple[str, Any]]) -> GameRecord:
    record = dict(pairs)
    if len(record) < len(pairs):
        ((key, _),) = Counter(key for key, _ in pairs).most_common(1)
        raise _DuplicateKeyError(repr(key[:SHOWN_CHARS_MAX]))
    return record


def _iter_json_values(text: str) -> Iterator[tuple[int, object]]:
    """Yield (line number from 0, value) for every JSON value of a string."""
    decoder = json.JSONDecoder(object_pairs_hook=_to_dict)
    line = offset = 0
    while match := VALUE_START.search(text, offset):
        start = match.start()
        line += text.count("\n", offset, start)
        value, end = decoder.raw_decode(text, start)
        yield line, value
        line += text.count("\n", start, end)
        offset = end


@dataclass(frozen=True, slots=True)
class RecordHeader:
    """The settings of a recorded game: board, players, options and start position."""

    key: ConfigKey
    swap: bool
    line_length: int | None  # None: not given, the rules determine it
    start_state: dict[str, Any] | None  # None: the empty board


def parse_header(record: GameRecord) -> RecordHeader:
    """Parse the header of a record. Raises a RulesError that says what is missing or wrong."""
    if not isinstance(record, dict):
        raise RulesError("invalid game record: it must be a JSON object")
    version = record.get("record_version", 1)
    if coerce_int(version) != RECORD_VERSION:
        raise RulesError(f"the game record has the unknown version {repr(version)[:SHOWN_CHARS_MAX]}: upgrade RingRift")

    board_type = record.get("bd")
    players = coerce_int(record.get("n"))
    swap = coerce_int(record.get("sw", 0))
    if not isinstance(board_type, str) or type(players) is not int or swap not in (0, 1):
        given_fields = (f"{key} {repr(record[key])[:SHOWN_CHARS_MAX]}" for key in ("bd", "n", "sw") if key in record)
        raise RulesError(
            "invalid game record: it needs bd (board type), n (players) and sw (0 or 1), but has "
            f"{', '.join(given_fields) or 'none of them'}"
        )

    state = record.get("init")
    length = coerce_int(record.get("L"))
    if "init" in record and not isinstance(state, dict):
        raise RulesError("invalid game record: init (the starting position) must be a JSON object")
    if length is not None and type(length) is not int:
        raise RulesError("invalid game record: L (the line length) must be an integer")
    if state is not None:
        # stacks ("s") are strings of digits, not numbers
        state = {key: value if key == "s" else _coerce_nested_ints(value) for key, value in state.items()}
    return RecordHeader(ConfigKey(normalize_keyword(board_type), players), bool(swap), length, state)


def coerce_int(value: object) -> object:
    """Convert a whole number that a program wrote as 2.0 or "2" to int; return any other value unchanged."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, str) and re.fullmatch("[0-9]{1,4}", value.strip()):
        return int(value)
    return value


def _coerce_nested_ints(value: object) -> object:
    if isinstance(value, list):
        return [coerce_int(item) for item in value]
    if isinstance(value, dict):
        return {key: coerce_int(item) for key, item in value.items()}
    return coerce_int(value)


def extract_plies(record: GameRecord, count: int | None = None) -> list[str]:
    """Return the texts of a record's plies, or only of the first `count`. The reference engine's traces work too."""
    plies = record.get("plies")
    if not isinstance(plies, list):
        raise RulesError("invalid game record: 'plies' must be a list")
    if count is not None and not 0 <= count <= len(plies):
        raise RulesError(f"the game has only {len(plies)} plies, not {count}")
    return [_extract_ply_text(number, ply) for number, ply in enumerate(plies[:count], 1)]


def _extract_ply_text(number: int, ply: object) -> str:
    index = coerce_int(ply.get("i")) if isinstance(ply, dict) else None
    if isinstance(ply, dict) and isinstance(ply.get("l"), list) and type(index) is int:
        legal = ply["l"]
        if not 0 <= index < len(legal):
            raise RulesError(
                f"ply {number}: invalid index: i is {index}, but the list has only {len(legal)} legal plies"
            )
        ply = legal[index]
    if not isinstance(ply, str):
        raise RulesError(
            f"ply {number}: must be a ply string or an object with l (the legal plies) and i (the index of the "
            "one played)"
        )
    return ply
