"""`ringrift results`: checks stored matches and gauntlets by replaying every game."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from ringrift_core.commands.verify.input_files import find_input_files
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import FOLDER, read_gauntlet
from ringrift_core.evaluation.gate.verification import check_gauntlet, check_match
from ringrift_core.evaluation.matches.match_file import read_match
from ringrift_core.records.result_files import STEM_DIGITS, replace_unprintable

NODE_DATABASE = "node.sqlite"  # beside the results folder of a node
STEM = re.compile(f"[0-9a-f]{{{STEM_DIGITS}}}")


def check_results(paths: list[Path], echo: Callable[[str], None], *, as_json: bool) -> int:
    """Check the given files and, below folders, all files named by a digest. Return 1 if any is wrong, else 0."""
    files = [path for path in find_input_files(paths, (".json",)) if path in paths or STEM.fullmatch(path.stem)]
    if not files:
        raise StorageError(f"no matches or gauntlets under {', '.join(map(str, paths))}")

    reports: list[dict[str, object]] = []
    for path in files:
        fault = None
        absent = []
        try:
            if path.parent.name == FOLDER:
                absent = _absent_matches(path)
                text = _verify_gauntlet(path, absent)
            else:
                text = _verify_match(path)
        except StorageError as error:
            fault = str(error)
            text = fault
        reports.append({"path": str(path), "fault": fault, "absent_matches": absent})
        if not as_json:
            echo(f"WRONG {text}" if fault else f"ok    {path}: {text}")

    wrong = sum(report["fault"] is not None for report in reports)
    echo(json.dumps({"results": reports, "wrong": wrong}) if as_json else f"files={len(files)} wrong={wrong}")
    return 1 if wrong else 0


def _verify_match(path: Path) -> str:
    match = read_match(path)
    with _prefix_errors_with_path(path):
        check_match(match)
    names = " v ".join(dict.fromkeys(agent.name for agent in match.agents))
    return replace_unprintable(f"{match.config_key} {match.purpose}, {names}, {len(match.games)} games")


def _verify_gauntlet(path: Path, absent: list[str]) -> str:
    result = read_gauntlet(path)
    with _prefix_errors_with_path(path):
        check_gauntlet(result, path.parent.parent, absent)
    note = f"; matches not on this node and not replayed: {len(absent)} of {len(result.rows)}" if absent else ""
    return replace_unprintable(f"{result.config_key} gauntlet of {result.candidate.name}: {result.verdict}{note}")


def _absent_matches(gauntlet: Path) -> list[str]:
    """List the matches of a gauntlet that this node does not have. Outside a node's folder, list none.

    Every node fetches the result of a gauntlet, but not its matches.
    """
    folder = gauntlet.resolve().parent.parent
    if not (folder.parent.parent / NODE_DATABASE).exists():
        return []
    return [row.match for row in read_gauntlet(gauntlet).rows if not (folder / f"{row.match}.json").exists()]


@contextmanager
def _prefix_errors_with_path(path: Path) -> Iterator[None]:
    try:
        yield
    except StorageError as error:
        raise StorageError(str(error), path=path) from None
