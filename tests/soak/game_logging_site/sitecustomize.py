"""With this folder in PYTHONPATH, selfplay jobs log each finished game in PLAYED_FILE, as a line of host and player.

So games are counted independently of shards and reports, including those that vanish with their machine.
"""

import os
import sys
from importlib.machinery import PathFinder, SourceFileLoader


class GameLoggingLoader(SourceFileLoader):
    @classmethod
    def find_spec(cls, name, path, _target=None):
        if name != "ringrift_core.jobs.selfplay":
            return None
        spec = PathFinder.find_spec(name, path)
        spec.loader = cls(name, spec.origin)
        return spec

    def exec_module(self, module):
        super().exec_module(module)
        add = module.ShardWriter.add

        def log_and_add(writer, games):
            if games:
                learner = writer._take_header.__self__._players[0]
                with open(os.environ["PLAYED_FILE"], "a") as file:
                    file.write(f"{os.uname().nodename} {learner.sha256}\n" * len(games))
            add(writer, games)

        module.ShardWriter.add = log_and_add


if {"ringrift_core.jobs", "managers.jobs.fork_server"} & set(sys.orig_argv):
    import ringrift_core  # noqa: F401 - it installs a finder of its own, which must come second

    sys.meta_path.insert(0, GameLoggingLoader)
