"""`ringrift curve`: shows how nets got stronger, as text, JSON or an SVG picture."""

import json
from collections.abc import Callable
from pathlib import Path

from ringrift_core.evaluation.ratings.curve_svg import render_curve_svg
from ringrift_core.evaluation.ratings.leaderboard import tally_match_files
from ringrift_core.evaluation.ratings.learning_curve import (
    LearningCurve,
    build_learning_curve,
    curve_to_json,
    format_curve_table,
)
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.storage import make_folder, write_atomic


def show_learning_curve(
    results: list[Path],
    svg: str | None,
    game: str | None,
    *,
    as_json: bool,
    apply_ratings: Callable[[LearningCurve], LearningCurve] = lambda curve: curve,
) -> str:
    """Return the learning curve as text or JSON.

    If `svg` is a path, a picture is written there too. If it is "-", the picture is returned instead. `apply_ratings`
    may replace the Elo that is fitted to the matches.
    """
    curve = build_learning_curve(tally_match_files(results, None if game is None else ConfigKey.parse_typed(game)))
    curve = apply_ratings(curve)
    if svg == "-":
        return render_curve_svg(curve)
    if svg is not None:
        path = Path(svg)
        make_folder(path.parent)
        write_atomic(path, render_curve_svg(curve).encode())
    if as_json:
        return json.dumps(curve_to_json(curve))
    return format_curve_table(curve) + (f"\npicture: {svg}" if svg else "")
