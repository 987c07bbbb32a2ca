"""The layout of `--help`: commands are grouped by purpose, and flags show no value."""

from typing import Any

from typer.core import TyperGroup

PANELS = {
    "ringrift": {
        "Play": ("learn", "play", "show", "serve"),
        "Train continuously": ("loop", "experiment", "promote", "report"),
        "Train by hand": ("selfplay", "train", "net", "shards"),
        "Compare players": ("match", "gauntlet", "tournament", "curve", "gate", "results"),
        "Maintain a node": ("backup", "restore", "sync", "daemons", "old-names"),
        "Check the engine": ("warmup", "bench", "verify-traces", "verify-vectors"),
    },
    "ringrift-p2p": {
        "Start nodes": ("up", "rent", "guard"),
        "Monitor": ("status", "jobs", "models", "curves", "events", "incidents", "doctor", "probe", "notify"),
        "Manage the cluster": ("config", "nodes", "tokens", "voters", "upgrade"),
    },
}


class RootGroup(TyperGroup):
    """The top level of a command line."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - typer's Context class is private
        """Lay out the help first, because `--help` prints it during parsing."""
        for title, names in PANELS[str(self.name)].items():
            for name in filter(self.commands.__contains__, names):
                command: Any = self.commands.pop(name)
                command.rich_help_panel = title
                self.commands[name] = command
        # typer shows `--json <bool>`, although it refuses `--json true`
        pending: list[Any] = [self]
        while pending:
            command = pending.pop()
            pending += getattr(command, "commands", {}).values()
            for parameter in command.get_params(ctx):
                if getattr(parameter, "is_flag", False):
                    parameter.metavar = ""
        return super().parse_args(ctx, args)
