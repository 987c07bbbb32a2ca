"""Plays the gate's ablations with random weights, which must fail, and with the bundled nets, which should pass.

    python -m benchmarks.gate_controls [--seeds 1 2 3] [--games hex8_2p ...]

A net that fails one matchup fails the gate, so the baselines before them are played only with `--whole`. Prints a line
of JSON for each net, and exits with 1 if random weights pass.
"""

import argparse
import json
import sys
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from time import process_time

from ringrift_core.commands.net import create_net_file
from ringrift_core.evaluation.gate.gauntlet import (
    GameGauntlet,
    GauntletSettings,
    ablation_opponents,
    gauntlet_opponents,
)
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.names import EXPERT


def passes(net: str, key: ConfigKey, folder: Path, *, whole: bool) -> bool:
    """Play a first gauntlet and print its result."""
    candidate = load_agent(net, key)
    opponents = gauntlet_opponents(key) if whole else ablation_opponents(key, candidate.identity)
    started_s = process_time()
    result = GameGauntlet(key, GauntletSettings(), folder).run(candidate, opponents, datetime.now(UTC))
    scores = {matchup.opponent: f"{matchup.wins}/{matchup.games}" for matchup in result.rows}
    line = {"game": str(key), "net": Path(net).stem, "verdict": result.verdict, "won": scores}
    print(json.dumps(line | {"cpu_s": round(process_time() - started_s)}), flush=True)
    return result.verdict is SprtOutcome.PASSED


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--games", nargs="+", type=ConfigKey.parse, default=CONFIG_KEYS)
    parser.add_argument("--seeds", nargs="*", type=int, default=[1, 2, 3])
    parser.add_argument("--whole", action="store_true")
    options = parser.parse_args()
    passed = 0
    for key in options.games:
        with TemporaryDirectory() as name:
            for seed in options.seeds:
                net = Path(name, f"random-{seed}.pth")
                create_net_file(net, str(key), None, seed)
                passed += passes(str(net), key, Path(name), whole=options.whole)
            passes(EXPERT, key, Path(name), whole=options.whole)
    sys.exit(1 if passed else 0)


if __name__ == "__main__":
    main()
