"""Typer groups: the top level, whose `--help` is laid out by purpose, and a group with an optional argument."""

from typing import Any

from typer.core import TyperGroup

from p2p.cli.path_options import with_path_checks

RUN_NODE = "run-node"  # the name in `ringrift` for `ringrift-p2p` without a command
MAIN_COMMANDS = {
    "learn": "Learn the game in the terminal.",
    "play": "Play a game in the terminal.",
    "rent": "Train stronger players on rented machines, within a budget.",
    "loop": "Train stronger players on this machine alone.",
    "up": "Try a cluster of several nodes on this machine, as the demo does.",
    "status": "Show what got stronger, what it cost and what to do next.",
    "publish": "Write the champions into a folder for your server.",
    "serve": "Serve the champions' moves to other programs.",
    "models": "List the nets.",
    "config": "Show or change the cluster's settings.",
    "backup": "Back up what the cluster has learned.",
    "doctor": "Check this machine.",
}
HELP_PANELS = {
    "ringrift": {
        "Commands that most people need": tuple(MAIN_COMMANDS),
        "Commands to monitor a cluster": ("report", "jobs", "curves", "events", "incidents", "probe", "notify"),
        "Commands to manage a cluster": (RUN_NODE, "nodes", "promote", "tokens", "voters"),
        "Commands to maintain a node": ("guard", "restore", "sync", "daemons", "old-names"),
        "Commands to train by hand": ("experiment", "selfplay", "train", "net", "shards"),
        "Commands to compare players": ("match", "gauntlet", "tournament", "curve", "gate", "results", "show"),
        "Commands to check the engine": ("warmup", "bench", "verify-traces", "verify-vectors"),
    },
    "ringrift-p2p": {
        "Commands to start nodes": ("up", "rent", "guard"),
        "Commands to monitor the cluster": (
            "status",
            "jobs",
            "models",
            "curves",
            "events",
            "incidents",
            "doctor",
            "probe",
            "notify",
        ),
        "Commands to manage the cluster": ("config", "nodes", "tokens", "voters"),
    },
}


class OptionalArgumentGroup(TyperGroup):
    """A group that also takes an argument in place of a command, as in `jobs ID` and `config PATH`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - typer has a Context of its own inside
        """Parse either a command or the group's own argument, depending on the first word that is not an option."""
        value_options = {name for param in self.params if not getattr(param, "is_flag", False) for name in param.opts}
        word_index = 0
        while word_index < len(args) and args[word_index].startswith("--"):
            word_index += 2 if args[word_index] in value_options else 1
        # Give the group an empty argument, and move any options that precede the command behind it.
        if word_index < len(args) and args[word_index] in self.commands:
            return super().parse_args(ctx, ["", args[word_index], *args[:word_index], *args[word_index + 1 :]])
        # During shell completion, hide the argument so that the commands are offered.
        if ctx.resilient_parsing and not args:
            self.params = [param for param in self.params if param.param_type_name != "argument"]
        ctx.allow_interspersed_args = True
        return super().parse_args(ctx, args)


class SectionedHelpGroup(TyperGroup):
    """The top level of a command line."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - typer's Context class is private
        """Prepare the help and the parameters first, because parsing uses them."""
        for title, names in HELP_PANELS[str(self.name)].items():
            for name in filter(self.commands.__contains__, names):
                command: Any = self.commands.pop(name)
                command.rich_help_panel = title
                self.commands[name] = command

        # Hide the value placeholder of flags: typer would show `--json <bool>`, although it refuses `--json true`.
        # Check the paths in all other parameters.
        pending_commands: list[Any] = [self]
        while pending_commands:
            command = pending_commands.pop()
            pending_commands += getattr(command, "commands", {}).values()
            for parameter in command.get_params(ctx):
                if getattr(parameter, "is_flag", False):
                    parameter.metavar = ""
                else:
                    parameter.callback = with_path_checks(parameter.callback)
        return super().parse_args(ctx, args)
