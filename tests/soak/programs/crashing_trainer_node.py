"""A node whose training jobs crash at their start. All its other jobs are the real ones."""

import sys
from pathlib import Path

MODULE = (sys.executable, "-m", "tests.soak.programs.crashing_trainer_node")
ERROR = "planted crash of the trainer"


def run_job() -> int:
    if Path(sys.argv[-1]).parent.name.startswith("training-"):  # the folder of the spec has the name of the job
        raise RuntimeError(ERROR)
    from ringrift_core.jobs.__main__ import main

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
