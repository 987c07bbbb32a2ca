"""Measures what a selfplay game of the bundled net costs on each board, with the search of the recipe.

    python -m benchmarks.board_costs [GAME:COUNT ...]

Every game is played to its end, so that short games are not favoured.
"""

import argparse
import time
from pathlib import Path

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import selfplay_settings
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.players.factory import load_evaluator
from ringrift_core.players.names import EXPERT
from ringrift_core.selfplay.game_loop import Selfplay
from ringrift_core.training.stages import TRAINED

GAMES = (
    "square8_2p:24", "hex8_2p:24", "square19_2p:6", "hexagonal_2p:4",
    "square8_4p:12", "hex8_4p:12", "square19_4p:2", "hexagonal_4p:2",
)  # fmt: skip


def measure(game: str, count: int) -> str:
    """Play `count` games at once, and return a table row with their means."""
    key = ConfigKey.parse(game)
    spec = SelfplaySpec(
        game=game,
        model=EXPERT,
        out=Path(),
        seed=1,
        sims=TRAINED.sims,
        full_share=1,
        search_version=TRAINED.search_version,
    )
    settings = selfplay_settings(spec, by_net=True)
    evaluators = [load_evaluator(EXPERT, key, device="cpu").evaluator]
    warm_up = Selfplay(key, evaluators, settings, slots=1, seed=0).play(iter([0]))
    for _tick in zip(range(2 * TRAINED.sims), warm_up, strict=False):  # loads the kernels
        pass

    selfplay = Selfplay(key, evaluators, settings, slots=count, seed=1)
    started = time.process_time()
    for _games in selfplay.play(iter(range(count))):
        pass
    cpu_s = time.process_time() - started

    samples = selfplay.tally.samples
    positions = selfplay.search.counters.evaluated
    per_game = f"{samples / count:.0f} | {positions / count:,.0f} | {cpu_s / count:.2f}"
    return f"| {game} | {count} | {per_game} | {1000 * cpu_s / samples:.1f} |"


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("games", nargs="*", default=GAMES, metavar="GAME:COUNT")
    options = parser.parse_args()
    print("| game | games | samples per game | net evaluations per game | CPU s per game | CPU ms per sample |")
    for text in options.games:
        game, count = text.split(":")
        print(measure(game, int(count)), flush=True)


if __name__ == "__main__":
    main()
