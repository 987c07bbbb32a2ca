"""docs/reference/cli.md, generated from the commands: `python -m tests.tidy.cli_reference` writes it."""

from collections.abc import Iterator
from textwrap import fill
from typing import Any

import typer

from p2p.cli.command_groups import HELP_PANELS, RUN_NODE
from p2p.cli.main import app
from tests.tidy import ROOT

NOTES = {
    "ringrift play": (
        "At the prompt, `?` explains the phase and the legal plies; other commands are `undo`, `svg FILE`, `save "
        "FILE` and `quit`. Forced plies are played automatically and shown. Letter case and spaces are ignored in "
        "[plies](../formats/notation.md#what-people-type) and in names of players and games."
    ),
    "ringrift show": (
        "PLY counts from 0, the start position; the default is the last position of the first game. FILE is a "
        "recorded game of the reference, a record written by `ringrift play` ([form](../formats/game-record.md)), "
        "or a stored match ([form](../formats/match.md)), whose games are numbered from 0: `ringrift show "
        "results/0123456789abcdef.json:3:40`."
    ),
    "ringrift verify-traces": (
        "Prints a line per file and the first mismatch in full; the last line is `games=N plies=M mismatches=K`. "
        "Exit code 1 when K > 0, 2 when there was nothing to verify. Files with `-raw` in their name are skipped "
        "with a note."
    ),
    "ringrift verify-vectors": (
        "The last line is `vectors=N passed=P skipped=S mismatches=K`; exit code 1 when K > 0. A `ts-status.json` "
        "beside the vectors lists those that the reference itself refuses; they are skipped."
    ),
    "ringrift bench engine": (
        "JSON keys: `game` (config key), `plies_per_s_per_core`, `plies_per_s_all_cores`, `games_per_s_per_core` "
        "(numbers), `cores`, `plies`, `games` (integers), `final_state_checksum` (16 hex digits that depend only "
        "on game, games and seed), `cpu` (text). Figures are medians over the runs."
    ),
    "ringrift selfplay": (
        "Runs one single-threaded process per core; with a net on GPUs, one per GPU, which divide the cores "
        "([job](../formats/job.md)). With `--json`: `game`, `model`, "
        "`sims`, `seed`, `out`, `devices` (that ran the nets), the sums of the workers' `games`, `decisions`, "
        "`samples`, `simulations`, `judged`, `cached`, `forced`, `shards`, `written_games`, `written_samples`, "
        "`written_bytes`, the smallest `batch_fill`, `distinct_per_decision`, `seconds`, `games_per_hour`, "
        "`judged_per_s`. Exit code 130 after Ctrl-C, which first finishes the games in progress; a second Ctrl-C "
        "drops them."
    ),
    "ringrift train": (
        "Contents of a run folder, and how samples are chosen: [training](../formats/training.md). `--parent` or "
        "`--size` is required, so that no run starts from random weights by accident. With both, the parent's net "
        "is [enlarged](../design/net.md#larger-nets) first. With `--json`: `game`, "
        "`seed`, `out`, `window` (samples used and left out), `step`, `steps`, `candidate`, `sha256`, "
        "`validation` (losses on games that are never trained on), `resumed_at` (a step or null), `already_finished`. "
        "Exit code 130 after Ctrl-C; the same command continues the run."
    ),
    "ringrift bench train": (
        "JSON keys: `game`, `steps`, `runs`, `cpu`, `instructions` (instruction sets that `torch`, its `oneDNN` "
        "and `numba` use; `ATEN_CPU_CAPABILITY`, `ONEDNN_MAX_CPU_ISA` and `NUMBA_CPU_NAME` restrict them), "
        "`results`: per net `arch`, `batch`, `trainer_per_s` and `bare_per_s` (samples), `share` (median of each "
        "run against the bare runs around it), both in fp32 on one thread; `ways` (`precision`, `threads`, "
        "`samples_per_s`), `choice` (used by a job with all cores), `choice_share` and `precision_share` (its "
        "speed relative to the fastest way, and to the faster precision with the same number of threads); "
        "with that choice, `training_per_s` (whole training, with the work on its data) and `step_per_s` (the bare "
        "step on ready batches)."
    ),
    "ringrift match": (
        "AGENTS are separated by commas; the last one takes the remaining seats. With `--json`: `game`, `games`, "
        "`distinct_games` and `players`, each with `agent`, `player`, `wins`, `wins_by_seat` (the seat in which it "
        "began), `mean_rank`, `share`, `low`, `high` (95 %, over blocks). Without `--empty-board`, games start from "
        "different openings of the book, or from random ones if the book has too few."
    ),
    "ringrift gauntlet": (
        "Exit code 0 when the candidate passed, 1 when it did not (failed or undecided), 130 after Ctrl-C. The "
        "folder gets the match against every opponent, and its subfolder `gauntlets` the result "
        "([forms](../formats/match.md)); `--json` prints that result. The thresholds are those of the "
        "[gate](../design/evaluation.md#gauntlet); [environment variables](configuration.md) change them. "
        "`--sims` applies to nets without a number of simulations."
    ),
    "ringrift gate": (
        "Exit code 1 when a blocking match fails; the report is always written. Without `--model` it checks the "
        "built-in players: `ci` on square8_2p and hex8_2p, `nightly` on six games of the small boards and two of "
        "the large ones, or on the given game. With `--model` the net plays random and heuristic-v1 and must "
        "reach the rates of the promotion gate: with its observed rate in `ci`, with the lower bound in "
        "`nightly`. JSON keys: `form`, `mode`, `seed`, `rules_digest`, `model_sha256`, `passes`, `matches`, each "
        "with `name`, `game`, `agent`, `opponent`, `games`, `wins`, `losses`, `draws` (0: a game has a winner), "
        "`decisive_games`, `win_rate`, `win_rate_ci_low`, `win_rate_ci_high` (95 %, over blocks), `min_win_rate`, "
        "`require_significance`, `blocking`, `passes`."
    ),
    "ringrift promote": (
        "Uses the node running in the data folder, or else starts one that only runs gauntlets "
        "([runbook](../guide/models.md#promotion)). Exit code 0 if the net is champion (with `--dry-run`: would be), "
        "1 if not or if its file cannot be installed, "
        "130 after Ctrl-C. With `--json`: `game`, `promoted`, `passed`, `dry_run`, `how` (gate or "
        "manual), `sha256`, `replaces`, `canonical_path` or null, `failure_reason` or null, `remark`, `win_rates` "
        "(by opponent), `met` (`opponent`, `sha256`, `games`, `wins`, `share`, `low`, `high`, `outcome`), "
        "`gauntlet` (its name), `elo`, `elo_margin` (95 %); with `--rollback`: `model_id`, `success`, "
        "`from_version`, `from_sha256`, `to_version`, `to_sha256`, `reason`, `failure_reason`, `canonical_path`."
    ),
    "ringrift results check": (
        "PATHS are files or folders; in folders, files named with 16 hex digits are checked "
        "([forms](../formats/match.md)). Exit code 1 if a file is wrong, 2 if there is none. With `--json`: "
        "`results` (path, fault or null, `absent_matches`), `wrong`. In a node's folder a gauntlet may lack its "
        "matches, because other nodes hold them; then only its statistics are checked."
    ),
    "ringrift tournament": (
        "With two players every pair of agents plays. With more, each agent plays against copies of each other "
        "agent. Games start from the [opening book](../design/evaluation.md). Openings that the folder already "
        "has from the same seed are skipped. With `--json`: `game`, `games`, `matches`, `anchored` (else the mean "
        "is 1200), `agents` (`rank`, `id`, `name`, `sha256`, `sims`, `version`, `elo`, `se`, `margin` (95 %), "
        "`games`, `wins`, `link`: measured, one-sided or unconnected), `seats` (`elo`, `se`), `consistency` "
        "(`chi_square`, `freedom`, `p_value` or null, `worst`, `triads`, `sure_triads`; "
        "[meaning](../design/evaluation.md))."
    ),
    "ringrift curve": (
        "Shows the agents that have a version, with 64 simulations if there are such games, else with the number "
        "that they played most games with. With `--json`: `game`, `games`, `axis` (core_hours, evaluations or "
        "version), `on_ladder` (with `--data-dir`, once a champion is rated: only champions, with their ratings), "
        "`anchored`, `baselines` (`name`, `elo`), `thresholds` (by yardstick), `points` (`id`, `name`, `sha256`, "
        "`version`, `sims`, `evaluations` or null, `x`, `placed_by_version`, `elo`, `margin` (95 %), `games`, "
        "`link`, `against`: by yardstick `won`, `games`, `share`, `low`, `high`)."
    ),
    "ringrift shards stats": (
        "Each distinct game counts once, and a win belongs to the seat in which the player began. With `--json`, by "
        "game: `games`, `plies` (`min`, `p10`, `median`, `p90`, `max`), `wins_by_seat`, `endings` (games by reason), "
        "`distinct_openings` and `most_common_opening_games`. An opening is the first four choices."
    ),
    "ringrift publish": "The folder's files: [format](../formats/versions.md#published-champions).",
    "ringrift net show": (
        "Invalid checkpoints, and reading one without RingRift: [format](../formats/checkpoint.md). JSON keys: "
        "`config_key`, `arch`, `weights`, `sha256`, `version`, `trained_at`, `elo`, `parent`, `data`, `train`, "
        "`gauntlet`."
    ),
    "ringrift bench search": (
        "JSON keys: `game`, `judge`, `slots`, `cpu`, `results`: per number of simulations `sims`, "
        "`decisions_per_s`, `simulations_per_s`, `judged_per_decision`, `distinct_per_decision`, `cached_share`, "
        "`ended_share` (simulations that reached the end of a game), `batch_fill`, `forced_judged` (0), "
        "`judge_share` (share of the time)."
    ),
    "ringrift bench selfplay": (
        "Prints a line for each game, size and `--search-on`. The net is the bundled one, grown to the size; a "
        "size below `nano` has random weights. Games are at all stages, and all searches are full. The loop plays "
        "a trained net with `--search-version 2 --sims 64`. JSON keys: `game`, `sims`, `search_version`, "
        "`seconds`, `runs`, `threads`, `slots`, `seed`, `may_compile`, `cpu`, `gpu` (or null), `results`: per line "
        "`game`, `arch`, `precision`, `compiled`, `search_on`, `slots`, `samples_per_s`, `decisions_per_s`, "
        "`judged_per_s` (evaluations by selfplay), `forward_per_s` (the net alone in PyTorch, on encoded batches "
        "that are on its device), `forward_is_graph` (it ran as a CUDA graph on selfplay's largest batch, as it "
        "does on a GPU that can load the kernels), `evaluate_per_s` (the evaluator, including encoding and reading "
        "back; on a CPU it uses faster kernels than PyTorch), `share_of_forward`, `share_of_evaluate` (medians of "
        "each run against the bare runs around it), `batch_fill`, `cached_share`, `forced_judged`, "
        "`distinct_per_decision`, and the evaluator's `legal_per_position`, `to_device_bytes_per_position` and "
        "`from_device_bytes_per_position` (0 if the search is on cuda, which bypasses it)."
    ),
    "ringrift loop": (
        "How to run, watch and halt it: [the loop](../guide/node.md). Settings: "
        "[configuration](configuration.md). Only one loop can run in a folder. `--status`, `--watch`, `--halt` "
        "and `--resume` contact it; if none is running, all but `--watch` use the folder itself. With `--json`: the "
        "loop prints one object per outcome and line (`at`, `event`, `game`, `job`, `node`, `weight`, `text`); "
        "`--status` and `--watch` print the [status](../formats/status.md); `--halt` and `--resume` print "
        "`changed` and `reason`. Exit codes: 0 after SIGTERM, `--minutes` or `--champions`, 130 after Ctrl-C, 1 "
        "when an essential service failed for good, 3 when `--watch` finds no loop."
    ),
    "ringrift shards ls": (
        "Reads only the manifests ([form](../formats/shard.md)). With `--json`: `shards` (name, game, games, "
        "samples, players, bytes, created; or name and error) and `leftovers`, unfinished files of killed "
        "processes."
    ),
    "ringrift shards check": (
        "PATHS are folders or shards. Exit code 1 if a shard is wrong, 2 if there is none. Duplicate games are "
        "found within a folder. With `--json`: `shards` (path, fault, reason, games, samples, known_games, "
        "quarantined), `leftovers`, `wrong`."
    ),
    "ringrift shards show": (
        "Each line of a game has the number of the decision, the seat, the id, its plies including the forced "
        "ones that follow, flags, and the largest entries of the policy target as id:probability."
    ),
    "ringrift daemons": (
        "Contacts a node over HTTP with `RINGRIFT_ADMIN_TOKEN`, or through the socket of a data folder without a token."
    ),
    "ringrift run-node": (
        "Running, querying and stopping a node: [the node](../guide/node.md). Settings are taken from the first "
        "of these that has them: command line, environment, `--node-conf`, `--config`, `--profile`; `--port` is "
        "short for `--set node.port=...`, and so on. `--json` as in `ringrift loop`. Exit codes: 0 after SIGTERM, "
        "130 after Ctrl-C, 1 when an essential service failed for good, 2 when it cannot start."
    ),
    "ringrift up": (
        "Files and ways to stop: [a cluster on one machine](../guide/cluster.md). Exit code 0 when `--until-champion` "
        "is reached, after `--minutes` without it, or after SIGTERM; 1 when `--until-champion` was not reached "
        "in time or every node failed for good; 130 after Ctrl-C; 2 when it cannot start. With `--json` each "
        "line is an outcome as in `ringrift loop` (`event` is `said` for plain messages), or has the `event` "
        "`cluster`: `at`, `uptime_s`, `leader_id`, `epoch`, `cluster_ids` (one, once the nodes have found each "
        "other), `games_per_s`, `champions` (digest by game), `missing` (texts), `nodes` (`node_id`, `address`, "
        "`data_dir`, `process`: running, starting, starts again, given up or ended, `pid`, `alive`: yes, halted, "
        "failing, or why it is not responding, `role`, `cores`, `jobs`, `games_per_h`, `installed` (digest by "
        "game), `restarts`), printed at every change and every 5 s. The last line has the `event` `ended`: "
        "`code`, `reached`, `seconds`, `cpu_s` (of all processes that were started), `files` (canonical nets by "
        "game)."
    ),
    "ringrift status": (
        "This and the other cluster commands contact the first of these nodes: `--url`; the socket of `--data-dir`; "
        "`RINGRIFT_P2P_URL`, `P2P_ORCHESTRATOR_URL` or `RINGRIFT_COORDINATOR_URL`; the node in this folder; "
        "`http://localhost:8770`. Over HTTP they send `RINGRIFT_ADMIN_TOKEN` if it is set. With `--json`: the "
        "[status](../formats/status.md). Exit code 3 if no node responds, 2 if it refuses."
    ),
    "ringrift events": (
        "Columns: number, time, type ([events](events.md)), source, payload. `--follow` polls every second, "
        "continues after a restart of the node, and ends after a minute without a node. Missing events are "
        "reported on standard error."
    ),
    "ringrift doctor": (
        "How to run it: [the doctor](../guide/troubleshooting.md). Exit code 1 if a check fails; warnings do not "
        "count. With `--json`: `form` (`ringrift.doctor/1`), `ok`, `findings` (`check`, `level`: ok, warn or "
        "fail, `text`, `advice`)."
    ),
    "ringrift warmup": (
        "With `--first` two processes compile only what games of the heuristic need, about half of the kernels. "
        "The folder of the compiled rules is named after the rules' source, the numba version and the CPU; the "
        "four newest are kept."
    ),
}
HEAD = """\
# Commands

Generated from the commands themselves by `python -m tests.tidy.cli_reference`.
`ringrift --install-completion` sets up completion for your shell. Options go after the command.

| exit code | meaning |
|---|---|
| 0 | done |
| 1 | a check found something wrong |
| 2 | invalid input, or a refusal; standard error says why |
| 3 | no node responds |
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
        return str(argument.metavar if argument.required else f"[{argument.metavar}]")
    return str(argument.name.upper() + ("..." if argument.nargs != 1 else ""))


def section(name: str, command: Any) -> str:
    """One command: help, usage, notes, options."""
    options = [parameter for parameter in command.params if parameter.param_type_name == "option"]
    options = [option for option in options if not option.hidden]
    arguments = [parameter for parameter in command.params if parameter.param_type_name == "argument"]
    usage = "".join(f" {word_of(argument)}" for argument in arguments)
    lines = [f"## {name}", "", command.help, "", f"`{name}{' [OPTIONS]' if options else ''}{usage}`", ""]
    if name in NOTES:
        lines += [fill(NOTES[name], 118, break_on_hyphens=False), ""]
    if options:
        lines += ["| option | default | meaning |", "|---|---|---|"]
        for option in options:
            flags = " / ".join([*option.opts, *option.secondary_opts])
            default = "" if option.default in {None, ""} else f"`{option.default}`"
            lines.append(f"| `{flags}` | {default} | {option.help} |")
        lines.append("")
    return "\n".join(lines)


def cli_reference() -> str:
    """The whole page."""
    program = typer.main.get_command(app)
    own_names = set(program.commands)
    program.add_node_commands()
    node_names = sorted(program.commands.keys() - own_names - {RUN_NODE})

    index = ["| group | commands |", "|---|---|"]
    sections = []
    for title, names in HELP_PANELS["ringrift"].items():
        links = []
        for name in names:
            subcommands = dict(commands(f"ringrift {name}", program.commands[name]))
            first_heading = next(iter(subcommands))
            links.append(f"[{name}](#{first_heading.replace(' ', '-')})")
            sections += [section(heading, command) for heading, command in subcommands.items()]
        index.append(f"| {title} | {', '.join(links)} |")
    second_program = SECOND_PROGRAM.format(names=", ".join(f"`{name}`" for name in node_names))
    return "\n".join([HEAD, *index, "", *sections, second_program])


if __name__ == "__main__":
    (ROOT / "docs" / "reference" / "cli.md").write_text(cli_reference())
