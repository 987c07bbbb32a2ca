"""Measures the CPU time of the summary after 5,000 and after 50,000 nets in twelve games.

    python -m tests.soak.measurements.summary_cost

Each game has 50 champions, followed by a plateau. As in a real cluster, the state keeps NETS_MAX nets per game. Exits
with 1 if ten times the nets make a summary more than twice as expensive, with at most one new net since the previous
summary. The first summary after a start is measured too, but has no limit.
"""

import sys
from dataclasses import replace
from statistics import median
from time import process_time

from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.state.records.learners import NetStatus, with_net
from tests.support.builders.nights import GAMES, Night

NET_COUNTS = (5_000, 50_000)
PLATEAU_SHARES = (0.0, 0.1, 0.8)  # the share of the nets that came after the last champion
CHAMPIONS = 50
REPEATS = 9
RATIO_MAX = 2.0


def build_inputs(net_count: int, plateau_share: float) -> SummaryInputs:
    night = Night()
    nets_per_game = net_count // len(GAMES)
    gaining_nets = (1 - plateau_share) * nets_per_game
    wins_by_number = {int(gaining_nets * rank / CHAMPIONS): 90 + 2 * rank for rank in range(1, CHAMPIONS + 1)}
    for game in GAMES:
        night.adopt(game, hour=0.0)
        for number in range(1, nets_per_game + 1):
            hour = 9 * number / nets_per_game
            if number in wins_by_number:
                night.promote(game, hour, wins_by_number[number])
            else:
                night.add_net(game, hour, NetStatus.NOT_PASSED)
        # Storing a net in the regular way makes the state forget the oldest ones.
        learner = night.learners[game]
        night.learners[game] = with_net(learner, learner.nets[learner.current])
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
    is_too_slow = False
    for plateau_share in PLATEAU_SHARES:
        clusters = [build_inputs(net_count, plateau_share) for net_count in NET_COUNTS]
        for changed_games in (0, 1, len(GAMES)):
            # The sizes take turns, so that a change of the machine's load affects both.
            pairs = [[measure_ms(inputs, changed_games) for inputs in clusters] for _ in range(REPEATS)]
            small_ms, large_ms = map(median, zip(*pairs, strict=True))
            ratio = large_ms / small_ms
            case = f"plateau: {plateau_share:.0%} of the nets, changed games: {changed_games}"
            print(f"{case}; {small_ms:.0f} and {large_ms:.0f} ms, ratio {ratio:.2f}")
            is_too_slow |= changed_games <= 1 and ratio > RATIO_MAX
    return int(is_too_slow)


if __name__ == "__main__":
    sys.exit(main())
