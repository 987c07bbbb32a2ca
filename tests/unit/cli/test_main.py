"""The command line as a user types it: exit codes, errors on standard error, JSON."""

import json
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from p2p.cli.main import main
from ringrift_core.kernel_cache import KernelSet
from tests.support.system.cli_runner import run_cli

RINGRIFT = Path(sys.executable).parent / "ringrift"
PARITY = Path(__file__).parents[2] / "conformance" / "parity"


def ringrift(*arguments: str, typed: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run([RINGRIFT, *arguments], input=typed, capture_output=True, text=True, check=False, timeout=120)


def test_a_session_ends_when_the_input_does():
    done = ringrift("play", "--board-type", "square8", "--num-players", "3", typed="P 0,0 1\n?\n")
    assert done.returncode == 0
    assert "Move a stack you control" in done.stdout
    assert "stopped after 1 plies" in done.stdout


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["play", "--game", "foo"], "error: unknown game 'foo'; choose one of square8_2p"),
        (["play", "--num-players", "7"], "error: unknown game 'hex8_7p'"),
        (["play", "--game", "hex8_2p", "--num-players", "2"], "use either --game, or"),
        (["play", "--agents", "robot"], "error: unknown player 'robot'"),
        (["play", "--seed", "-1"], "should be greater than or equal to 0"),
        (["show", "nowhere.json"], "error: nowhere.json: this file does not exist"),
        (["verify-traces", "nowhere"], "error: nowhere: this file or folder does not exist"),
        (["verify-traces"], "Missing argument"),
        (["verify-vectors", str(PARITY)], "no files ending in .vectors.json"),
        (["bench", "engine", "--games", "0"], "should be greater than or equal to 1"),
        (["gauntlet"], "specify exactly one candidate, as an argument or with --model"),
        (["gauntlet", "random", "--max-games", "3000"], "the book of hex8_2p has 1024 openings"),
        (["gate", "--mode", "weekly"], "error: unknown mode 'weekly'"),
        (["results", "check", "nowhere"], "error: nowhere: this file or folder does not exist"),
        (["frobnicate"], "No such command"),
    ],
)
def test_bad_input_is_said_on_standard_error_with_exit_code_2(arguments, message):
    done = run_cli(*arguments)
    assert done.returncode == 2
    assert message in " ".join(done.stderr.split())


def test_a_variable_that_cannot_be_read_is_bad_input(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("RINGRIFT_GAUNTLET_GAMES", "many")
    done = run_cli("gauntlet", "random")
    assert (done.returncode, done.stdout) == (2, "")
    assert "error: RINGRIFT_GAUNTLET_GAMES is 'many'; use a number of games" in done.stderr


def test_verify_traces_ends_with_the_counts():
    done = run_cli("verify-traces", PARITY / "square8-2p-scn.jsonl.gz", PARITY / "hex8-4p-raw.jsonl.gz")
    assert done.returncode == 0
    assert done.stdout.splitlines()[-1] == "games=89 plies=2467 mismatches=0"


def test_bench_prints_one_json_object():
    done = run_cli("bench", "engine", "--game", "square8_4p", "--games", "8", "--runs", "1", "--json")
    report = json.loads(done.stdout)
    assert (report["game"], report["games"]) == ("square8_4p", 8)


def test_play_loads_neither_network_nor_learning_libraries():
    code = (
        "import sys; from p2p.cli.main import app; app(['play', '--agents', 'random'], standalone_mode=False)\n"
        "print(sorted({'aiohttp', 'torch', 'asyncio', 'p2p.cli.node'} & set(sys.modules)))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "[]"


COMMANDS = "ringrift_core.commands"


@pytest.mark.parametrize(
    ("line", "work"),
    [
        ("verify-traces x", "verify.traces.verify_traces"),
        ("verify-vectors x", "verify.vectors.verify_vectors"),
        ("results check x", "verify.results.check_results"),
        ("shards check x", "inspect_shards.check_shards"),
        ("selfplay", "selfplay.run_selfplay_command"),
        ("gauntlet random", "gauntlet.run_gauntlet_command"),
        ("gate", "gate.run_gate_command"),
    ],
)
def test_a_failure_of_the_work_is_the_exit_code(cli, stub, compiled, line, work):
    stub(f"{COMMANDS}.{work}", 1)
    assert cli(line, 1).stderr == ""
    assert compiled == [KernelSet.ALL]


@pytest.mark.parametrize(
    ("line", "work", "plays"),
    [
        ("show x", "show_position.show_position", True),
        ("match random,greedy", "match.run_match_command", True),
        ("net new x", "net.create_net_file", False),
        ("net show x", "net.describe_checkpoint", False),
        ("net export x", "net.export_net_file", False),
    ],
)
def test_a_result_is_printed_and_only_games_wait_for_the_compiler(cli, stub, compiled, line, work, plays):
    stub(f"{COMMANDS}.{work}", "the result")
    assert cli(line).stdout == "the result\n"
    assert bool(compiled) is plays


@pytest.mark.parametrize(
    ("options", "players", "may_swap"),
    [
        ("", ["human", "beginner"], True),
        ("--num-players 3", ["human", "beginner", "beginner"], False),
        ("--no-swap --agents greedy,random", ["greedy", "random"], False),
    ],
)
def test_a_person_plays_beginners_and_only_two_players_may_swap(cli, stub, compiled, options, players, may_swap):
    starts = stub("ringrift_core.game.Game.start")
    games = stub(f"{COMMANDS}.play.play_in_terminal")
    cli(f"play {options}")
    assert (list(games[0].agents), starts[0].swap) == (players, may_swap)
    assert compiled


def test_a_lesson_is_checked_before_the_compiler_runs(cli, stub, compiled):
    tutorials = stub(f"{COMMANDS}.tutorial.run_tutorial")
    cli("learn 999", 2)
    cli("learn 2")
    assert len(tutorials) == len(compiled) == 1


def test_warmup_compiles_everything_unless_only_the_first_kernels_are_wanted(cli, stub, compiled):
    full_warmups = stub("ringrift_core.kernel_cache.warmup")
    cli("warmup --first")
    assert (compiled, full_warmups) == ([KernelSet.FIRST], [])
    cli("warmup")
    assert full_warmups


def test_selfplay_passes_on_its_opponents(cli, stub):
    runs = stub(f"{COMMANDS}.selfplay.run_selfplay_command", 0)
    cli("selfplay")
    cli("selfplay --opponent random=0.5")
    assert [run.opponents for run in runs] == [[], ["random=0.5"]]


def test_the_candidate_of_a_gauntlet_is_its_argument_or_its_model(cli, stub):
    runs = stub(f"{COMMANDS}.gauntlet.run_gauntlet_command", 0)
    cli("gauntlet greedy --anchor old.pth")
    cli("gauntlet --model new.pth")
    assert [(run.arguments.candidate, run.arguments.anchors) for run in runs] == [
        ("greedy", ("old.pth",)),
        ("new.pth", ()),
    ]


def test_the_gate_checks_all_games_unless_a_game_or_a_net_is_named(cli, stub):
    runs = stub(f"{COMMANDS}.gate.run_gate_command", 0)
    for options in ("", "--num-players 3", "--model new.pth"):
        cli(f"gate {options}")
    assert [run.game for run in runs] == [None, "hex8_3p", "hex8_2p"]


def test_an_alias_puts_its_command_before_the_users_arguments(stub):
    stub(f"{COMMANDS}.net.describe_checkpoint", "a net")
    assert run_cli("x.pth", command=partial(main, "net", "show")).stdout == "a net\n"
