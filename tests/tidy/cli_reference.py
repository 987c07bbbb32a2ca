"""docs/reference/cli.md, generated from the commands: `python -m tests.tidy.cli_reference` writes it."""

from collections import Counter
from collections.abc import Iterator
from textwrap import fill
from typing import Any

import typer

from p2p.cli.command_groups import HELP_PANELS, RUN_NODE
from p2p.cli.main import app
from tests.tidy import ROOT

SHARED_MIN = 3  # an option that this many commands have, with the same meaning, is described once
NOTES = {
    "ringrift show": (
        "FILE is a [game record](../formats/game-record.md) or a [match](../formats/match.md). GAME and PLY count "
        "from 0; the default is the last position of the first game."
    ),
    "ringrift verify-traces": (
        "The last line is `games=N plies=M mismatches=K`. Files with `-raw` in their name are skipped."
    ),
    "ringrift verify-vectors": (
        "The last line is `vectors=N passed=P skipped=S mismatches=K`. Vectors that a `ts-status.json` beside them "
        "lists as refused by the reference are skipped."
    ),
    "ringrift bench engine": (
        "JSON: `game`, `plies_per_s_per_core`, `plies_per_s_all_cores`, `games_per_s_per_core` (medians over the "
        "runs), `cores`, `plies`, `games`, `final_state_checksum` (it depends only on game, games and seed), `cpu`."
    ),
    "ringrift selfplay": (
        "JSON: `game`, `model`, `sims`, `seed`, `out`, `devices`, the totals of the jobs' "
        "[reports](../formats/job.md#selfplay), `distinct_per_decision`, `seconds`, `games_per_hour`, `judged_per_s`."
    ),
    "ringrift train": (
        "`--parent` or `--size` is required, so that no [run](../formats/training.md) starts from random weights by "
        "accident. JSON: `game`, `seed`, `out`, `window`, `step`, `steps`, `candidate`, `sha256`, `validation`, "
        "`resumed_at` (a step or null), `already_finished`."
    ),
    "ringrift bench train": (
        "JSON: `game`, `steps`, `runs`, `cpu`, `instructions` (of `torch`, `oneDNN` and `numba`), and `results` with "
        "`arch`, `batch`; `trainer_per_s`, `bare_per_s` and their ratio `share`, in fp32 on one thread; `ways` "
        "(`precision`, `threads`, `samples_per_s`); a job's `choice`, its speed against the fastest way "
        "(`choice_share`) and the faster precision (`precision_share`), and its samples with and without the work "
        "on data (`training_per_s`, `step_per_s`)."
    ),
    "ringrift match": (
        "AGENTS are separated by commas; the last one takes the remaining seats. JSON: `game`, `games`, "
        "`distinct_games`, and `players` with `agent`, `player`, `wins`, `wins_by_seat`, `mean_rank`, `share`, "
        "`low`, `high`."
    ),
    "ringrift gauntlet": (
        "The exit code is 0 only if the candidate passes the [gate](../design/evaluation.md#gauntlet), whose "
        "thresholds environment variables can change. JSON: the [result](../formats/match.md#gauntlet-results)."
    ),
    "ringrift gate": (
        "The exit code is 1 if a blocking match fails. With `--model`, the net must reach the gate's rates with its "
        "observed rate in `ci`, and with the lower bound in `nightly`. JSON: `form`, `mode`, `seed`, `rules_digest`, "
        "`model_sha256`, `passes`, and `matches` with `name`, `game`, `agent`, `opponent`, `games`, `wins`, "
        "`losses`, `draws` (always 0), `decisive_games`, `win_rate`, `win_rate_ci_low`, `win_rate_ci_high`, "
        "`min_win_rate`, `require_significance`, `blocking`, `passes`."
    ),
    "ringrift promote": (
        "The exit code is 0 only if the net is [champion](../guide/models.md#promotion) and installed, or would be "
        "without `--dry-run`. JSON: `game`, `promoted`, `passed`, `dry_run`, `how` (gate or manual), `sha256`, "
        "`replaces`, `canonical_path`, `failure_reason`, `remark`, `win_rates`, `met` (`opponent`, `sha256`, "
        "`games`, `wins`, `share`, `low`, `high`, `outcome`), `gauntlet`, `elo`, `elo_margin`; with `--rollback`, a "
        "[`RollbackResult`](http.md#responses)."
    ),
    "ringrift results check": (
        "JSON: `results` (`path`, `fault`, `absent_matches`), `wrong`. If other nodes hold the matches of a "
        "gauntlet, only its statistics are checked."
    ),
    "ringrift tournament": (
        "With more than two players, each agent plays against copies of each other agent. JSON: `game`, `games`, "
        "`matches`, `anchored`, `agents` (`rank`, `id`, `name`, `sha256`, `sims`, `version`, `elo`, `se`, `margin`, "
        "`games`, `wins`, [`link`](../design/evaluation.md#the-joint-fit)), `seats` (`elo`, `se`), `consistency` "
        "(`chi_square`, `freedom`, `p_value`, `worst`, `triads`, `sure_triads`)."
    ),
    "ringrift curve": (
        "JSON: `game`, `games`, `axis` (core_hours, evaluations or version), `on_ladder`, `anchored`, `baselines` "
        "(`name`, `elo`), `thresholds`, and `points` with `id`, `name`, `sha256`, `version`, `sims`, `evaluations`, "
        "`x`, `placed_by_version`, `elo`, `margin`, `games`, `link`, `against` (`won`, `games`, `share`, `low`, "
        "`high`)."
    ),
    "ringrift shards stats": (
        "JSON, by game: `games`, `plies` (`min`, `p10`, `median`, `p90`, `max`), `wins_by_seat`, `endings`, "
        "`distinct_openings`, `most_common_opening_games`. An opening is the first four choices."
    ),
    "ringrift net show": (
        "JSON: `sha256`, `weights`, and the [checkpoint's](../formats/checkpoint.md) `config_key`, `arch`, "
        "`version`, `trained_at`, `elo`, `parent`, `data`, `train` and `gauntlet`."
    ),
    "ringrift bench search": (
        "JSON: `game`, `judge`, `slots`, `cpu`, and `results` with `sims`, `decisions_per_s`, `simulations_per_s`, "
        "`judged_per_decision`, `distinct_per_decision`, `cached_share`, `ended_share` (simulations that reached "
        "the end of a game), `batch_fill`, `forced_judged`, `judge_share` (of the time)."
    ),
    "ringrift bench selfplay": (
        "The net is the bundled one, grown to the size. The loop plays a trained net with `--search-version 2 "
        "--sims 64`. JSON: `game`, `sims`, `search_version`, `seconds`, `runs`, `threads`, `slots`, `seed`, "
        "`may_compile`, `cpu`, `gpu`, and `results` with `game`, `arch`, `precision`, `compiled`, `search_on`, "
        "`slots`, `samples_per_s`, `decisions_per_s`, `judged_per_s` (evaluations by selfplay), `forward_per_s` (the "
        "net alone, on batches that are on its device), `forward_is_graph`, `evaluate_per_s` (with encoding and "
        "reading back), `share_of_forward`, `share_of_evaluate`, `batch_fill`, `cached_share`, `forced_judged`, "
        "`distinct_per_decision`, `legal_per_position`, `to_device_bytes_per_position`, "
        "`from_device_bytes_per_position`."
    ),
    "ringrift loop": (
        "JSON: a line per outcome, with `at`, `event`, `game`, `job`, `node`, `weight` and `text`. `--status` and "
        "`--watch` print the [status](../formats/status.md), and `--halt` and `--resume` print `changed` and "
        "`reason`. The exit code is 1 if an essential service has failed for good."
    ),
    "ringrift shards ls": (
        "JSON: `shards` (`name`, and `game`, `games`, `samples`, `players`, `bytes`, `created` or an `error`), and "
        "the `leftovers` of killed processes."
    ),
    "ringrift shards check": (
        "JSON: `shards` (`path`, `fault`, `reason`, `games`, `samples`, `known_games`, `quarantined`), `leftovers`, "
        "`wrong`."
    ),
    "ringrift run-node": "JSON and exit codes are those of `ringrift loop`.",
    "ringrift up": (
        "The exit code is 1 if `--until-champion` was not reached in time, or every node has failed for good. JSON: "
        "the lines of `ringrift loop`, with the `event` `said` for plain messages. Every 5 s and at each change, "
        "the event `cluster` has `at`, `uptime_s`, `leader_id`, `epoch`, `cluster_ids`, `games_per_s`, `champions`, "
        "`missing` and `nodes` (`node_id`, `address`, `data_dir`, `process`, `pid`, `alive`, `role`, `cores`, "
        "`jobs`, `games_per_h`, `installed`, `restarts`). The last event, `ended`, has `code`, `reached`, "
        "`seconds`, `cpu_s` and the canonical `files`."
    ),
    "ringrift status": "JSON: the [status](../formats/status.md).",
    "ringrift events": "`--follow` ends after a minute without a node, and reports missing events on standard error.",
    "ringrift doctor": (
        "JSON: `form` (`ringrift.doctor/1`), `ok`, and `findings` with `check`, `level` (ok, warn or fail), `text` "
        "and `advice`."
    ),
}
HEAD = """\
# Commands

Generated from the commands by `python -m tests.tidy.cli_reference`. `ringrift --install-completion` sets up completion
for your shell. Options go after the command.

Commands that address a cluster contact the first of these nodes: `--url`; the socket of `--data-dir`;
`RINGRIFT_P2P_URL`, `P2P_ORCHESTRATOR_URL` or `RINGRIFT_COORDINATOR_URL`; the node in the current folder;
`http://localhost:8770`. Over HTTP they send `RINGRIFT_ADMIN_TOKEN`.

| exit code | meaning |
|---|---|
| 0 | done |
| 1 | a check found something wrong |
| 2 | invalid input, nothing to check, or a refusal; standard error says why |
| 3 | no node responds |
| 130 | interrupted by Ctrl-C |
"""
SHARED = """\
## Shared options

A command's usage line names those that it takes; its `--help` shows which meaning applies where an option has several.
"""
SECOND_PROGRAM = """\
## ringrift-p2p

Without a command, this program is `ringrift run-node`. It also has these commands, with the same options, output and
exit codes: {names}.
"""


def commands(name: str, command: Any) -> Iterator[tuple[str, Any]]:
    """Every command below a group, with the words that call it, and the group itself where it is one too."""
    if not hasattr(command, "commands"):
        yield name, command
        return
    if command.invoke_without_command:
        yield name, command
    for child_name, child in command.commands.items():
        yield from commands(f"{name} {child_name}", child)


def word_of(argument: Any) -> str:
    """An argument in a usage line."""
    if argument.metavar:
        return str(argument.metavar if argument.required else f"[{argument.metavar.strip('[]')}]")
    return str(argument.name.upper() + ("..." if argument.nargs != 1 else ""))


def describe_options(command: Any) -> dict[str, str]:
    """The list item of each visible option of a command, by its flags."""
    items = {}
    for option in command.params:
        if option.param_type_name != "option" or option.hidden:
            continue
        flags = " / ".join([*option.opts, *option.secondary_opts])
        has_default = option.default is not False and option.default not in {None, ""}
        items[flags] = f"* `{flags}`: {option.help}" + (f" Default: `{option.default}`." if has_default else "")
    return items


def section(name: str, command: Any, shared: set[str]) -> str:
    """One command: its help, its usage with the shared options, its notes and its own options."""
    options = describe_options(command)
    usage = [word_of(parameter) for parameter in command.params if parameter.param_type_name == "argument"]
    usage += [f"[{flags}]" for flags, item in options.items() if item in shared]
    paragraphs = [
        f"## {name}",
        command.help,
        f"`{name} {' '.join(usage)}`" if usage else "",
        "\n".join(item for item in options.values() if item not in shared),
        fill(NOTES.get(name, ""), 118, break_on_hyphens=False),
    ]
    return "\n\n".join(filter(None, paragraphs)) + "\n"


def cli_reference() -> str:
    """The whole page."""
    program = typer.main.get_command(app)
    own_names = set(program.commands)
    program.add_node_commands()
    node_names = sorted(program.commands.keys() - own_names - {RUN_NODE})

    index = ["| group | commands |", "|---|---|"]
    all_commands = {}
    for title, names in HELP_PANELS["ringrift"].items():
        links = []
        for name in names:
            subcommands = dict(commands(f"ringrift {name}", program.commands[name]))
            first_heading = next(iter(subcommands))
            links.append(f"[{name}](#{first_heading.replace(' ', '-')})")
            all_commands |= subcommands
        index.append(f"| {title} | {', '.join(links)} |")
    assert NOTES.keys() <= all_commands.keys()

    uses = Counter(item for command in all_commands.values() for item in describe_options(command).values())
    shared = {item for item, count in uses.items() if count >= SHARED_MIN}
    sections = [section(name, command, shared) for name, command in all_commands.items()]
    second_program = SECOND_PROGRAM.format(names=", ".join(f"`{name}`" for name in node_names))
    return "\n".join([HEAD, *index, "", SHARED, *sorted(shared), "", *sections, second_program])


if __name__ == "__main__":
    (ROOT / "docs" / "reference" / "cli.md").write_text(cli_reference())
