"""A group of commands that has an optional argument of its own."""

from typing import Any

from typer.core import TyperGroup


class OptionalArgumentGroup(TyperGroup):
    """A group that also takes an argument in place of a command, as in `jobs ID` and `config PATH`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:  # noqa: ANN401 - typer has a Context of its own inside
        """Give the group an empty argument if a command follows, and otherwise all arguments."""
        with_value = {name for param in self.params if not getattr(param, "is_flag", False) for name in param.opts}
        first = 0
        while first < len(args) and args[first].startswith("--"):
            first += 2 if args[first] in with_value else 1
        if first < len(args) and args[first] in self.commands:  # options before a command belong to it
            return super().parse_args(ctx, ["", args[first], *args[:first], *args[first + 1 :]])
        if ctx.resilient_parsing and not args:  # or the shell would complete the argument, not the commands
            self.params = [param for param in self.params if param.param_type_name != "argument"]
        ctx.allow_interspersed_args = True
        return super().parse_args(ctx, args)
