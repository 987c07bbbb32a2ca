"""`python -m tests.e2e.programs.paced_job SPEC_FILE`: the shipped job, whose selfplay rests after each tick.

For tests in which selfplay only has to be under way. It reports and stops as usual, but leaves its core mostly idle.
"""

import sys
import time

from ringrift_core.selfplay.game_loop import Selfplay

PACED_JOB = (sys.executable, "-m", "tests.e2e.programs.paced_job")
REST_S = 0.05


def pace_selfplay(rest_s=REST_S):
    play = Selfplay.play_records

    def play_with_rests(selfplay, numbers):
        for games in play(selfplay, numbers):
            yield games
            time.sleep(rest_s)

    Selfplay.play_records = play_with_rests


if __name__ == "__main__":
    from ringrift_core.jobs.__main__ import main  # importers may run this module through runpy

    pace_selfplay()
    sys.exit(main())
