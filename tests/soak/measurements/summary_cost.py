"""Measures the CPU time of the summary with 5,000 and with 50,000 nets in twelve games.

    python -m tests.soak.measurements.summary_cost

Each game has 50 champions, and the last tenth of its nets have failed. Exits with 1 if ten times the nets make a
summary more than twice as expensive, with at most one new net since the previous summary.
"""

import sys
from dataclasses import replace
from statistics import median
from time import process_time

from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.state.records.learners import NetStatus
from tests.support.builders.nights import GAMES, Night

NET_COUNTS = (5_000, 50_000)
CHAMPIONS = 50
REPEATS = 15
RATIO_MAX = 2.0


def build_inputs(net_count: int) -> SummaryInputs:
    night = Night()
    nets_per_game = net_count // len(GAMES)
    wins_by_number = {int(0.9 * nets_per_game * rank / CHAMPIONS): 90 + 2 * rank for rank in range(1, CHAMPIONS + 1)}
    for game in GAMES:
        night.adopt(game, hour=0.0)
        for number in range(1, nets_per_game + 1):
            hour = 9 * number / nets_per_game
            if number in wins_by_number:
                night.promote(game, hour, wins_by_number[number])
            else:
                night.add_net(game, hour, NetStatus.NOT_PASSED)
    night.spend(30.0, machines=2)
    return night.inputs()


def measure_ms(inputs: SummaryInputs, changed_games: int) -> float:
    """Return the CPU time of a summary after the nets of some games have changed."""
    build_summary(inputs)
    learners = dict(inputs.state.learners)
    for game in GAMES[:changed_games]:
        learners[game] = learners[game].model_copy(update={"nets": dict(learners[game].nets)})
    inputs = replace(inputs, state=inputs.state.model_copy(update={"learners": learners}))
    started = process_time()
    build_summary(inputs).model_dump_json()
    return 1000 * (process_time() - started)


def main() -> int:
    clusters = [build_inputs(net_count) for net_count in NET_COUNTS]
    ratios = {}
    for changed_games in (0, 1, len(GAMES)):
        small_ms, large_ms = (median(measure_ms(inputs, changed_games) for _ in range(REPEATS)) for inputs in clusters)
        ratios[changed_games] = large_ms / small_ms
        print(f"changed games: {changed_games}; {small_ms:.0f} and {large_ms:.0f} ms, ratio {large_ms / small_ms:.2f}")
    return int(max(ratios[0], ratios[1]) > RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())
