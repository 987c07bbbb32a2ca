"""The result of a promotion as text."""

from managers.promotion.records import PromotionResult
from p2p.cli.views.promotion import format_result, format_result_summary
from tests.support.builders.champion_ratings import RESULT
from tests.support.builders.cluster_state import GAME, A, B
from tests.unit.cli.harness import squeeze

SCORE = {"games": 50, "wins": 40, "share": 0.8, "low": 0.7, "high": 0.9, "outcome": "passed"}


def test_a_promotion_lists_its_opponents_its_rating_and_its_file():
    result = PromotionResult(
        game=GAME, promoted=True, sha256=A, win_rates={"random": 0.8}, elo=1400, elo_margin=30, vs_bundled=RESULT,
        met=[SCORE | {"opponent": "random", "sha256": B}], ablations=[SCORE | {"opponent": "no_net"}],
        canonical_path="/models/x.pth",
    )  # fmt: skip
    assert squeeze(format_result(result))[1:] == [
        "random 50 40 80.0% 70.0%-90.0% passed",
        "no_net 50 40 80.0% 70.0%-90.0% passed",
        f"The net {RESULT.summary}",
        "Elo 1400 +- 30",
        f"{GAME} {A[:16]}: promoted",
        "/models/x.pth",
    ]
    assert format_result_summary(result).endswith("promoted (80.0% against random)")


def test_a_refusal_without_games_is_one_line():
    result = PromotionResult(game=GAME, promoted=False, dry_run=True, failure_reason="blocked")
    (line,) = format_result(result).splitlines()
    assert line.startswith(GAME)
    assert line.endswith(": dry run: would not be promoted: blocked")
