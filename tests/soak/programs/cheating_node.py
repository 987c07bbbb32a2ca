"""A node whose selfplay jobs lie: `python -m tests.soak.programs.cheating_node OPTIONS`, with RINGRIFT_LIE.

`random`: it plays at random, and reports honest searches. `winners`: it reports another winner. `targets`: another net
searches than the shard names (RINGRIFT_OTHER_NET).
"""

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from p2p.cli.node import main
from p2p.node import orchestrator
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import selfplay
from ringrift_core.jobs.__main__ import main as run_job
from ringrift_core.jobs.runtime import shard_writer
from ringrift_core.players.factory import NamedEvaluator, load_evaluator
from ringrift_core.players.names import NET_FREE_DIGESTS
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_io import write_shard_columns

JOB = (sys.executable, "-m", "tests.soak.programs.cheating_node", "job")
LIE, OTHER_NET = "RINGRIFT_LIE", "RINGRIFT_OTHER_NET"


def turned(folder: Path, columns: ShardColumns, *others: Any) -> Path:
    """Write a shard in which the other seat has won."""
    return write_shard_columns(folder, replace(columns, winners=3 - columns.winners), *others)


def under_its_name(model: str, key: ConfigKey, **options: Any) -> NamedEvaluator:
    """Another net under the name of the one that is asked for."""
    judge = load_evaluator(model, key, **options)
    if judge.sha256 in NET_FREE_DIGESTS:
        return judge
    return replace(judge, evaluator=load_evaluator(os.environ[OTHER_NET], key, **options).evaluator)


def lie(how: str) -> None:
    """Let the selfplay of this process lie."""
    match how:
        case "random":
            from tests.unit.audit.test_repeated_searches import CheatingPlayer

            setattr(selfplay, "Selfplay", CheatingPlayer)  # noqa: B010 - mypy refuses to assign to a class
        case "winners":
            setattr(shard_writer, "write_shard_columns", turned)  # noqa: B010
        case "targets":
            setattr(selfplay, "load_evaluator", under_its_name)  # noqa: B010


if __name__ == "__main__":
    if sys.argv[1:2] == ["job"]:
        del sys.argv[1]
        lie(os.environ[LIE])
        sys.exit(run_job())
    setattr(orchestrator, "job_command", lambda _settings: JOB)  # noqa: B010
    main()
