"""Measures the players that the ladder's table lacks, and adds them to it.

    python -m benchmarks.ladder [GAME ...]

The results of the matches are kept in benchmarks/results/ladder.jsonl, and only missing ones are played. One fit of
first places gives each player's distance from the reference. Lines that the table has already never change.
"""

import argparse
import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path
from time import process_time
from zlib import crc32

import numpy as np
from scipy.optimize import minimize
from scipy.special import expit

from ringrift_core.evaluation.confidence_intervals import Z, design_effect
from ringrift_core.evaluation.elo_conversion import ELO_PER_UNIT
from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES
from ringrift_core.evaluation.matches.series import MatchSeries
from ringrift_core.evaluation.matches.significance import count_games, count_wins
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH, OpeningBook
from ringrift_core.evaluation.ratings.joint_fit import ANCHOR_ELO
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.ladder import LADDER_SEARCH, RATED_PLAYERS, REFERENCE, TABLE_FILE
from ringrift_core.players.names import EXPERT_V2, NET_SIMS, NOISY_EXPERTS, VERSIONED_EXPERTS, expert_net_path

RESULTS_FILE = Path(__file__).parent / "results" / "ladder.jsonl"
SMALL_BOARDS = ("square8", "hex8")
NO_NET = "random:64"
# The first player meets copies of the second, as a rated net meets a rung.
EXPERT_PAIRS = ((REFERENCE, "expert-v2:16"), (REFERENCE, "expert-v2:4"), ("expert-v2:16", "expert-v2:4"))
LEVEL_PAIRS = (("expert-v2:4", "level:advanced"), ("level:advanced", "level:intermediate"))
PAIRS_WITHOUT_SEARCH = (
    ("level:intermediate", "level:novice"),
    ("level:novice", "level:beginner"),
    ("heuristic", "level:novice"),
    ("casual", "level:beginner"),
    ("beginner", "level:beginner"),
    ("beginner", "random"),
    ("greedy", "random"),
)
VIRTUAL_WINS = 0.25  # for each side of a match, so that a one-sided result has a finite fit


@dataclass(frozen=True, slots=True)
class PairResult:
    """A match of a player against copies of an opponent."""

    game: str
    player: str
    opponent: str
    blocks: list[int]  # in how many the player won 0, 1, .. P games
    cpu_s: int


def lower_rungs(key: ConfigKey) -> list[str]:
    """The rungs between `expert-v2:16` and the search without a net, the strongest first.

    A short search misses wins within a turn, so it loses some games to any full search and overrates weak nets. It is
    a rung only where the full search costs too much.
    """
    if key.board_type not in SMALL_BOARDS:
        return ["expert-v2:4"]
    # With more players, the search without a net is only about 300 Elo below the reference.
    return list(NOISY_EXPERTS)[: 3 if key.players == 2 else 2]


def list_expert_rungs(key: ConfigKey) -> list[str]:
    """The reference, and each later expert that brings the game another net, the oldest first."""
    steps = pairwise(VERSIONED_EXPERTS[VERSIONED_EXPERTS.index(EXPERT_V2) :])
    later_names = (new for old, new in steps if expert_net_path(key, old) != expert_net_path(key, new))
    return [REFERENCE, *(f"{name}:{NET_SIMS}" for name in later_names)]


def plan_matches(key: ConfigKey) -> Iterator[tuple[str, str, int]]:
    """The matches of a game: player, opponent and number of games."""
    pairs = [*EXPERT_PAIRS, *LEVEL_PAIRS]
    if key.board_type in SMALL_BOARDS:
        pairs += pairwise(["expert-v2:256", REFERENCE, *lower_rungs(key), NO_NET])
        pairs.append((REFERENCE, NO_NET))
        games = 500 if key.players == 2 else 180
    else:
        pairs.append(("expert-v2:16", NO_NET))
        games = 64 if key.players == 2 else 36
    yield from ((player, opponent, games) for player, opponent in pairs)
    expert_games = 400 if key.board_type in SMALL_BOARDS else 100
    yield from ((new, old, expert_games) for old, new in pairwise(list_expert_rungs(key)))
    # With more players a game says less, and these games are cheap.
    cheap_games = games if key.players == 2 else max(games, 144)
    yield from ((player, opponent, cheap_games) for player, opponent in PAIRS_WITHOUT_SEARCH)


def play_pair(key: ConfigKey, player: str, opponent: str, games: int, extra_seed: Sequence[int] = ()) -> PairResult:
    """Play a match from openings of its own. `extra_seed` gives further matches of a pair other openings."""
    book = OpeningBook.of(key, BOOK_BY_SEARCH[LADDER_SEARCH])
    seed = [crc32(f"{player} {opponent}".encode()), *extra_seed]
    one, other = (load_agent(name, key, search=LADDER_SEARCH) for name in (player, opponent))
    series = MatchSeries("ladder", one, other, book, book.draw(games // key.players, seed), seed)
    started_s = process_time()
    blocks = series.result(series.play_all(CHUNK_GAMES)).blocks()
    return PairResult(str(key), player, opponent, blocks, round(process_time() - started_s))


def play_missing(key: ConfigKey, matches: Sequence[tuple[str, str, int]], log: Path) -> list[PairResult]:
    """The results of some matches; those that the log lacks are played and appended to it."""
    lines = log.read_text().splitlines() if log.exists() else []
    logged = (PairResult(**json.loads(line)) for line in lines)
    results = {(result.player, result.opponent): result for result in logged if result.game == str(key)}
    for player, opponent, games in matches:
        if (player, opponent) not in results:
            results[player, opponent] = play_pair(key, player, opponent, games)
            with log.open("a") as file:
                print(json.dumps(asdict(results[player, opponent])), file=file)
    return [results[player, opponent] for player, opponent, _ in matches]


def fit_distances(results: Sequence[PairResult], players: int) -> dict[str, tuple[float, float]]:
    """Each player's Elo above the reference, and its 95 % margin: a logistic regression of first places."""
    names = sorted({name for result in results for name in (result.player, result.opponent)} - {REFERENCE})
    design = np.array([[(name == result.player) - (name == result.opponent) for name in names] for result in results])

    # Games of one block are correlated, so they count as fewer independent ones.
    effects = np.array([design_effect(result.blocks) for result in results])
    wins = np.array([count_wins(result.blocks) for result in results]) / effects + VIRTUAL_WINS
    games = np.array([count_games(result.blocks) for result in results]) / effects + 2 * VIRTUAL_WINS
    offset = np.log(players - 1)

    def loss(strengths: np.ndarray) -> float:
        logits = design @ strengths - offset
        return float(games @ np.logaddexp(0, logits) - wins @ logits)

    strengths = minimize(loss, np.zeros(len(names))).x
    shares = expit(design @ strengths - offset)
    variances = games * shares * (1 - shares)

    # Where strengths are not transitive, the matches disagree by more than chance, and the errors grow to match.
    dispersion = max(1.0, np.sum((wins - games * shares) ** 2 / variances) / (len(results) - len(names)))
    errors = np.sqrt(dispersion * np.diag(np.linalg.inv(design.T * variances @ design)))
    fitted = zip(ELO_PER_UNIT * strengths, Z * ELO_PER_UNIT * errors, strict=True)
    return {REFERENCE: (0.0, 0.0), **dict(zip(names, fitted, strict=True))}


def format_lines(key: ConfigKey, distances: dict[str, tuple[float, float]], reference_elo: float) -> dict[str, str]:
    """The table's line for each player, the weakest first."""
    rungs = {*list_expert_rungs(key), "expert-v2:256", "expert-v2:16", *lower_rungs(key), NO_NET}
    return {
        name: f"{key},{name},{reference_elo + distance:.0f},{margin:.0f},{'yes' if name in rungs else 'no'}\n"
        for name, (distance, margin) in sorted(distances.items(), key=lambda item: item[1])
    }


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("keys", nargs="*", metavar="GAME", type=ConfigKey.parse, default=CONFIG_KEYS)
    for key in parser.parse_args().keys:
        distances = fit_distances(play_missing(key, list(plan_matches(key)), RESULTS_FILE), key.players)
        known = RATED_PLAYERS.get(str(key), {})
        reference_elo = known[REFERENCE].elo if known else round(ANCHOR_ELO - distances["heuristic"][0])
        lines = format_lines(key, distances, reference_elo)
        print(*lines.values(), sep="", flush=True)
        with TABLE_FILE.open("a") as table:
            table.writelines(line for name, line in lines.items() if name not in known)


if __name__ == "__main__":
    main()
