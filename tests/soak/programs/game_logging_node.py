"""A node whose selfplay jobs also log each finished game in the file PLAYED_FILE, as a line of host and player.

So games are counted independently of shards and reports, including those that vanish with their machine.
"""

import os
import sys
from pathlib import Path

MODULE = (sys.executable, "-m", "tests.soak.programs.game_logging_node")


def run_job() -> int:
    from ringrift_core.jobs.__main__ import main
    from ringrift_core.jobs.selfplay import ShardWriter

    add = ShardWriter.add

    def log_and_add(writer: ShardWriter, games: list) -> None:
        if games:
            with Path(os.environ["PLAYED_FILE"]).open("a") as file:
                file.write(f"{os.uname().nodename} {writer._players[0].sha256}\n" * len(games))
        add(writer, games)

    ShardWriter.add = log_and_add
    return main()


def run_node() -> None:
    from p2p.cli.node import main
    from p2p.node import orchestrator

    orchestrator.job_command = lambda _settings: (*MODULE, "job")
    main()


if __name__ == "__main__":
    if sys.argv[1:2] == ["job"]:
        del sys.argv[1]
        sys.exit(run_job())
    run_node()
