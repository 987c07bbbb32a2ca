"""`ringrift verify-traces`: replays recorded games and compares every ply with the engine."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ringrift_core.commands.verify.input_files import find_input_files
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.game import Game
from ringrift_core.game.record_reader import GameRecord, read_records
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import PHASE_CODES, PHASE_NAMES, seat_values

RAW = "-raw"  # marks the names of traces that the unpatched reference engine recorded
TRACE_REASONS = {  # reason code -> reason string of the reference engine
    "ring": "ring_elimination",
    "territory": "territory_control",
    "lps_rounds": "last_player_standing",
    "lps_early": "last_player_standing",
    "stalemate_territory": "territory_control",
    "stalemate_rings": "ring_elimination",
    "stalemate_markers": "last_player_standing",
    "stalemate_last_actor": "last_player_standing",
}


class MismatchError(RingriftError):
    """Engine and record differ; the message says where and how."""


@dataclass(slots=True)
class TraceCounts:
    """Counts of what was verified, in one file or in all of them."""

    games: int = 0
    plies: int = 0
    mismatches: int = 0

    def __str__(self) -> str:
        return f"games={self.games} plies={self.plies} mismatches={self.mismatches}"


def verify_traces(paths: list[Path], write: Callable[[str], None]) -> int:
    """Verify all recorded games and return the exit code. Prints a line per file, and the first mismatch in full."""
    total = TraceCounts()
    for path in find_input_files(paths, (".jsonl", ".jsonl.gz")):
        if RAW in path.name:
            reason = "it was recorded with the unpatched reference engine, which does not find lines of 3"
            write(f"{path.name}: skipped: {reason}")
            continue
        counts, first_mismatch = verify_file(path)
        write(f"{path.name}: {counts}")
        if first_mismatch and not total.mismatches:
            write(f"first mismatch: {first_mismatch}")
        total.games += counts.games
        total.plies += counts.plies
        total.mismatches += counts.mismatches
    write(str(total))
    if not total.games and not total.mismatches:
        raise StorageError("no game was verified")
    return 1 if total.mismatches else 0


def verify_file(path: Path) -> tuple[TraceCounts, str]:
    """Verify one file, and return its counts and first mismatch. A damaged file counts as one mismatch."""
    counts = TraceCounts()
    first_mismatch = ""
    try:
        for line, record in read_records(path):
            counts.games += 1
            try:
                counts.plies += verify_game(record)
            except RingriftError as error:
                counts.mismatches += 1
                first_mismatch = first_mismatch or f"{path.name}:{line}: {record.get('id')}: {error}"
    except StorageError as error:
        counts.mismatches += 1
        first_mismatch = first_mismatch or str(error)
    return counts, first_mismatch


def verify_game(record: GameRecord) -> int:
    """Replay a recorded game and return its number of plies. Raises RingriftError at the first difference."""
    game = Game.from_json(record, plies=0)
    plies: list[object] = record["plies"]
    for number, ply in enumerate(plies, 1):
        try:
            _verify_ply(game, ply)
        except MismatchError as error:
            raise MismatchError(f"ply {number}: {error}") from None
    _verify_game_outcome(game, record.get("end"))
    return len(plies)


def _verify_ply(game: Game, ply: object) -> None:
    if not isinstance(ply, dict):
        raise MismatchError(f"not an object: {ply!r}")
    if game.over:
        raise MismatchError("this ply is recorded after the end of the game")
    _require_equal("player p", ply.get("p"), game.player)
    _require_equal("phase f", ply.get("f"), PHASE_CODES[PHASE_NAMES.index(game.phase)])

    legal = game.legal()
    recorded_plies = ply.get("l")
    if recorded_plies != sorted(legal):
        raise MismatchError(f"legal list: {_describe_legal_diff(recorded_plies, set(legal))}")

    index = ply.get("i")
    if type(index) is not int or not 0 <= index < len(recorded_plies):
        raise MismatchError(
            f"invalid ply index: i is {index!r}, but the list has only {len(recorded_plies)} legal plies"
        )
    for action_id in legal[recorded_plies[index]]:
        game.decide_legal(action_id)
    after = game.state()
    if ply.get("a") != after:
        raise MismatchError(f"state after {recorded_plies[index]!r}: {_describe_state_diff(ply.get('a'), after)}")


def _verify_game_outcome(game: Game, end: object) -> None:
    if not isinstance(end, dict):
        raise MismatchError("end: missing")
    outcome = game.outcome
    _require_equal("end: plies n", end.get("n"), len(game.plies))
    _require_equal("end: turns tn", end.get("tn"), game.turn)
    if outcome is None:
        _require_equal("end: reason r", end.get("r"), "truncated")
        _require_equal("end: winner w", end.get("w", ""), None)
        _require_equal("end: ranking values sc", end.get("sc"), _final_seat_counts(game))
        return

    _require_equal("end: reason r", end.get("r"), outcome.reason)
    _require_equal("end: winner w", end.get("w"), outcome.winner)
    _require_equal("end: ranking rk", end.get("rk"), outcome.ranks)
    _require_equal("end: reason string ts", end.get("ts"), TRACE_REASONS[outcome.reason])
    _require_equal("end: ranking values sc", end.get("sc"), {**_final_seat_counts(game), "e": outcome.eliminated})
    if outcome.reason.startswith("stalemate"):
        leaders = _stalemate_leaders(outcome.territory, outcome.eliminated, outcome.markers)
        _require_equal("end: stalemate leaders wx (rule R173)", end.get("wx"), leaders)


def _final_seat_counts(game: Game) -> dict[str, list[Any]]:
    """Territory, eliminated rings, markers and turn of permanent elimination by seat."""
    blocks = {"t": at.TERRITORY, "e": at.ELIMINATED, "m": at.MARKERS, "x": at.OUT_TURN}
    values: dict[str, list[Any]] = {key: list(seat_values(game.row, block)) for key, block in blocks.items()}
    ring_counts = zip(seat_values(game.row, at.HAND), seat_values(game.row, at.RINGS), strict=True)
    for seat, (hand, rings) in enumerate(ring_counts):
        # Our engine marks a seat as eliminated at the end of the turn, while traces do so at once.
        if values["x"][seat] == at.NONE:
            values["x"][seat] = None if hand or rings else game.turn
    return values


def _stalemate_leaders(*criteria: list[int]) -> list[int]:
    """Return the seats that lead by the first criterion, with ties broken by the following ones."""
    keys = list(zip(*criteria, strict=True))
    return [seat for seat, key in enumerate(keys, 1) if key == max(keys)]


def _require_equal(what: str, recorded: object, computed: object) -> None:
    if type(recorded) is not type(computed) or recorded != computed:
        raise MismatchError(f"{what}: recorded {recorded!r}, computed {computed!r}")


def _describe_legal_diff(listed: object, legal: set[str]) -> str:
    if not isinstance(listed, list) or not all(isinstance(ply, str) for ply in listed):
        return f"not a list of strings: {listed!r}"
    missing = sorted(legal - set(listed))
    extra = sorted(set(listed) - legal)
    if missing or extra:
        return f"legal but not recorded: {missing}; recorded but not legal: {extra}"
    return "not sorted by code point, or contains duplicates"


def _describe_state_diff(recorded: object, computed: dict[str, Any]) -> str:
    if not isinstance(recorded, dict):
        return f"recorded {recorded!r}"
    parts = []
    for key in sorted(set(recorded) | set(computed)):
        recorded_value = recorded.get(key)
        computed_value = computed.get(key)
        if recorded_value == computed_value:
            continue
        if isinstance(recorded_value, dict) and isinstance(computed_value, dict):
            cells = sorted(
                cell
                for cell in set(recorded_value) | set(computed_value)
                if recorded_value.get(cell) != computed_value.get(cell)
            )
            parts += [
                f"{key} {cell}: recorded {recorded_value.get(cell)!r}, computed {computed_value.get(cell)!r}"
                for cell in cells
            ]
        else:
            parts.append(f"{key}: recorded {recorded_value!r}, computed {computed_value!r}")
    return "; ".join(parts)
