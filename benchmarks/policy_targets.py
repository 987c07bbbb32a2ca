"""How repeatable selfplay's policy targets are, by search version and depth.

    python -m benchmarks.policy_targets [--game hex8_2p] [--net expert] [--weights 15 60]

Each placement is searched twice, with another seed and symmetry. `overlap` is the probability mass that the two targets
share, `top` that of the best decision, and `surprise` their divergence from the policy in nats.
"""

import argparse
import json

import numpy as np

from ringrift_core.evaluation.openings import choose_openings, play_openings
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.factory import load_evaluator
from ringrift_core.players.policy_player import PolicySamplingPlayer
from ringrift_core.search.batched_search import RootResults
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.search.factory import create_search
from ringrift_core.search.settings import SELFPLAY_TARGET_WEIGHT, AnySettings, selfplay_search_settings

TEMPERATURE = 0.5  # of the games from which the positions are drawn


def sample_positions(key: ConfigKey, evaluator: Evaluator, games: int, rng: np.random.Generator) -> GameBatch:
    """All positions with a choice from games of the policy, shuffled."""
    batch = GameBatch.start(key, games)
    player = PolicySamplingPlayer("", evaluator, TEMPERATURE, rng)
    states = []
    play_openings(batch, choose_openings(key, games * key.players, int(rng.integers(1 << 30)))[0])
    batch.advance()
    while len(rows := np.flatnonzero(~batch.over)):
        states.append(batch.states[rows])
        batch.apply(player.choose(batch, rows), rows)
        batch.advance()
    return GameBatch(batch.board, batch.variant, rng.permutation(np.concatenate(states)))


def compare_targets(
    batch: GameBatch, evaluator: Evaluator, settings: AnySettings, sims: int, rng: np.random.Generator
) -> dict[str, float]:
    """Search each position twice, and return the mean overlap, top probability and surprise of the targets."""
    slots = np.arange(len(batch))
    search = create_search(batch.board, batch.variant.players, len(batch), settings)

    def run(games: GameBatch) -> RootResults:
        search.begin(slots, games.states, np.full(len(slots), sims), rng.integers(1, 1 << 30, len(slots)))
        return search.run(evaluator, slots)

    symmetries = rng.choice(batch.board.exact_symmetries[1:], len(batch))
    one = run(batch)
    other = run(batch.mapped(symmetries))
    order = np.lexsort((batch.map_ids(symmetries, one.legal), np.repeat(slots, np.diff(one.legal.offsets))))
    means = {
        "overlap": np.minimum(one.target[order], other.target).sum() / len(batch),
        "top": np.maximum.reduceat(one.target, one.legal.offsets[:-1]).mean(),
        "surprise": one.surprise.mean(),
    }
    return {name: round(float(mean), 2) for name, mean in means.items()}


def main() -> None:
    """Print a line of JSON for each search."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--game", type=ConfigKey.parse, default="hex8_2p")
    parser.add_argument("--net", default="expert")
    parser.add_argument("--positions", type=int, default=200)
    parser.add_argument("--weights", type=float, nargs="+", default=[SELFPLAY_TARGET_WEIGHT], help="of version 2")
    options = parser.parse_args()
    evaluator = load_evaluator(options.net, options.game).evaluator
    rng = np.random.default_rng(1)
    batch = sample_positions(options.game, evaluator, options.positions // 2, rng)
    batch = batch.copy(np.flatnonzero(batch.states[:, at.PHASE] == at.PLACEMENT)[: options.positions])
    for version, weight in [(1, None), *((2, weight) for weight in options.weights)]:
        for sims in (16, 64, 256):
            means = compare_targets(batch, evaluator, selfplay_search_settings(version, sims, weight), sims, rng)
            print(json.dumps({"search": version, "target_weight": weight, "sims": sims, **means}), flush=True)


if __name__ == "__main__":
    main()
