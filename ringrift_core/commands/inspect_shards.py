"""`ringrift shards`: lists and checks the shards of a folder, and shows single games."""

import json
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import numpy as np

from ringrift_core.errors import StorageError
from ringrift_core.game import Game
from ringrift_core.original_data import is_original_samples
from ringrift_core.selfplay import shard_check
from ringrift_core.selfplay.played_game import EXPLORED, FULL, OPENING
from ringrift_core.selfplay.shard_files import list_abandoned_files, list_shard_paths
from ringrift_core.selfplay.shard_io import Shard, read_manifest, read_shard
from ringrift_core.selfplay.shard_manifest import ShardManifest

Write = Callable[[str], None]

COLUMNS = ("name", "game", "games", "samples", "players", "bytes", "created")
FLAG_NAMES = {FULL: "full", OPENING: "opening", EXPLORED: "explored"}
BEST_SHOWN = 3  # most probable decisions of the policy target that are shown per choice
NAME_WIDTH_MAX = 40


# ---- ls ----


def list_shards(folder: Path | list[Path], now_s: float, write: Write, *, as_json: bool) -> None:
    """List all shards, also those with a bad manifest, and then the files that killed writers left."""
    folders = [folder] if isinstance(folder, Path) else folder
    shards = {path.name: path for parent in folders for path in list_shard_paths(parent)}
    rows = [_listing_row(path) for path in shards.values()]
    unfinished = [str(path) for parent in folders for path in list_abandoned_files(parent, now_s)]
    if as_json:
        write(json.dumps({"shards": rows, "leftovers": unfinished}))
        return

    valid_rows = [row for row in rows if "error" not in row]
    cells = [[str(row[column])[:NAME_WIDTH_MAX] for column in COLUMNS] for row in valid_rows]
    widths = [max(map(len, column)) for column in zip(COLUMNS, *cells, strict=True)]
    for line in [list(COLUMNS), *cells]:
        write("  ".join(text.ljust(width) for text, width in zip(line, widths, strict=True)).rstrip())
    for row in rows:
        if "error" in row:
            write(f"{row['name']}  BAD: {row['error']}")
    for path in unfinished:
        write(f"{path}: left over from a killed process")
    write(
        f"shards={len(valid_rows)} games={sum(row['games'] for row in valid_rows)} "
        f"samples={sum(row['samples'] for row in valid_rows)}"
    )


def _listing_row(path: Path) -> dict[str, Any]:
    try:
        manifest = read_manifest(path)
    except StorageError as error:
        return {"name": path.stem, "error": str(error)}
    if not path.exists():
        return {"name": path.stem, "error": f"{path}: this file does not exist"}
    fields = _manifest_to_dict(manifest)
    return {
        "name": path.stem,
        "game": fields["config_key"],
        "games": manifest.counts.games,
        "samples": manifest.counts.samples,
        "players": ",".join(sorted({player.name for player in manifest.header.players})),
        "bytes": manifest.blob.size_bytes,
        "created": fields["created_at"],
    }


def _manifest_to_dict(manifest: ShardManifest) -> dict[str, Any]:
    fields: dict[str, Any] = json.loads(manifest.to_json())
    return fields


# ---- check ----


def check_shards(paths: list[Path], now_s: float, write: Write, *, move: bool, as_json: bool) -> int:
    """Check shard files and folders, and return the exit code. With `move`, bad shards are quarantined."""
    checks = [_check_shard_or_folder(path, now_s) for path in paths]
    verdicts = [verdict for check in checks for verdict in check.verdicts]
    if not verdicts:
        raise StorageError(f"no shard in {', '.join(map(str, paths))}")

    quarantine_paths = {}
    for verdict in verdicts:
        if move and verdict.fault is not None and not verdict.is_unreadable:
            quarantine_paths[verdict.path] = str(shard_check.quarantine_shard(verdict.path, verdict.reason))

    report = {
        "shards": [
            {**_verdict_to_dict(verdict), "quarantined": quarantine_paths.get(verdict.path)} for verdict in verdicts
        ],
        "leftovers": [str(path) for check in checks for path in check.leftovers],
        "wrong": sum(verdict.fault is not None for verdict in verdicts),
    }
    if as_json:
        write(json.dumps(report))
    else:
        _print_check_report(report, write)
    return 1 if report["wrong"] else 0


def _check_shard_or_folder(path: Path, now_s: float) -> shard_check.FolderCheckResult:
    if path.is_dir():
        return shard_check.check_folder(path, now_s)
    if path.suffix not in {".npz", ".json"} or not path.exists():
        raise StorageError("no such folder or shard (.npz or .json) exists", path=path)
    if is_original_samples(path.with_suffix(".npz")):
        raise StorageError("this is a training file of the original AI service, which RingRift cannot use", path=path)
    return shard_check.FolderCheckResult((shard_check.check_shard(path),), ())


def _verdict_to_dict(verdict: shard_check.ShardVerdict) -> dict[str, Any]:
    return {
        "path": str(verdict.path),
        "fault": None if verdict.fault is None else verdict.fault.value,
        "reason": verdict.reason,
        "games": len(verdict.game_ids),
        "samples": 0 if verdict.manifest is None else verdict.manifest.counts.samples,
        "known_games": verdict.known_games,
    }


def _print_check_report(report: dict[str, Any], write: Write) -> None:
    games = 0
    for shard in report["shards"]:
        if shard["fault"] is not None:
            write(f"BAD ({shard['fault']}) {shard['reason']}")
            if shard["quarantined"]:
                write(f"  moved to {shard['quarantined']}")
            continue
        duplicates_note = f", {shard['known_games']} of them in other shards too" if shard["known_games"] else ""
        write(f"ok {shard['path']}: {shard['games']} games{duplicates_note}, {shard['samples']} samples")
        games += shard["games"]
    for path in report["leftovers"]:
        write(f"{path}: left over from a killed process; it is not used and can be deleted")
    write(f"shards={len(report['shards'])} games={games} wrong={report['wrong']}")


# ---- show ----


@dataclass(frozen=True, slots=True)
class DecisionDetails:
    """One choice of a game, with the best entries of its policy target."""

    choice: int
    seat: int
    agent: int
    id: int
    flags: list[str]
    targets: list[tuple[int, float]]  # [[id, probability]], the largest first
    plies: list[str]  # the plies of this choice and of the forced decisions after it


def show_shard(path: Path, number: int | None, write: Write, *, as_json: bool) -> None:
    """Write the manifest of a shard, or one of its games, ply by ply."""
    shard = read_shard(path)
    if number is None:
        write(json.dumps(_manifest_to_dict(shard.manifest), indent=None if as_json else 1))
        return
    if not 0 <= number < len(shard):
        raise StorageError(f"no such game; the shard has {len(shard)} games, numbered 0 to {len(shard) - 1}", path=path)

    game, forced_plies, choices = _replay_decisions(shard, number)
    assert game.outcome is not None
    fields = {
        "shard": shard.manifest.stem,
        "game": number,
        "id": shard.game_ids()[number],
        "config_key": str(game.config_key),
        "players": [shard.manifest.header.players[i].name for i in shard.columns.players[number]],
        "seed": int(shard.columns.seeds[number]),
        "forced_before": forced_plies,
        "choices": [asdict(choice) for choice in choices],
        "outcome": asdict(game.outcome),
        "hash": f"{game.hash():016x}",
    }
    write(json.dumps(fields) if as_json else _format_game(fields))


def _replay_decisions(shard: Shard, number: int) -> tuple[Game, list[str], list[DecisionDetails]]:
    """Replay a game of a shard. Return the finished game, the plies before its first choice, and its choices."""
    samples = shard.samples(number, number + 1)
    sample_by_choice = {int(choice): sample for sample, (_, choice) in enumerate(samples.row_of)}
    offsets = shard.replayer().choice_offsets
    choice_range = slice(offsets[number], offsets[number + 1])
    header = shard.manifest.header
    game = Game.start(header.config_key, swap=header.swap)
    game.advance()
    forced_plies = game.plies

    choices = []
    decisions = zip(
        shard.columns.choices[choice_range].tolist(), shard.columns.flags[choice_range].tolist(), strict=True
    )
    for choice, (action, flags) in enumerate(decisions):
        seat = game.player
        agent = game.agent_of_seat[game.player - 1]
        first_ply = len(game.plies)
        game.decide(action)
        game.advance()

        # Only choices that became training samples have a policy target.
        targets = []
        if choice in sample_by_choice:
            offset = samples.legal.offsets[sample_by_choice[choice]]
            ids = samples.legal[sample_by_choice[choice]]
            policy = samples.policy[offset : offset + len(ids)]
            best = np.argsort(-policy, kind="stable")[:BEST_SHOWN]
            targets = [(int(ids[i]), round(float(policy[i]), 4)) for i in best]
        names = [name for bit, name in FLAG_NAMES.items() if flags & bit]
        choices.append(DecisionDetails(choice, seat, agent, action, names, targets, game.plies[first_ply:]))
    return game, forced_plies, choices


def _format_game(fields: dict[str, Any]) -> str:
    header = f"{fields['config_key']}, game {fields['game']} of {fields['shard']}, id {fields['id']}"
    players = ", ".join(f"agent {i} {name}" for i, name in enumerate(fields["players"], 1))
    lines = [header, players, f"{'':>4} {'; '.join(fields['forced_before'])}".rstrip()]
    for choice in fields["choices"]:
        marks = " ".join(choice["flags"])
        targets = "  ".join(f"{action}:{share:.2f}" for action, share in choice["targets"])
        plies = "; ".join(choice["plies"]) or "(decision within a ply)"
        note = f"  [{marks}{' | ' if targets else ''}{targets}]" if marks else ""
        lines.append(f"{choice['choice']:>4} seat {choice['seat']} {choice['id']:>5}  {plies}{note}")
    outcome = fields["outcome"]
    lines.append(f"agent {outcome['winner_agent']} won by {outcome['reason']}; hash {fields['hash']}")
    return "\n".join(line for line in lines if line)
