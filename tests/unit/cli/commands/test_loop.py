"""What `ringrift loop` refuses before it does anything, and the names of its games."""

import asyncio
import json
import logging
import os
from pathlib import Path

import pytest
from typer.testing import CliRunner

from managers.log.disk import FolderInUseError
from managers.runtime.supervisor import ServiceFailedError
from p2p.cli.commands.loop import halt_or_resume, load_cli_settings, parse_game_options
from p2p.cli.main import app
from p2p.cli.views.displays import JsonLinesDisplay, PlainTextDisplay
from p2p.node.data_folder import apply_stored_node_id, open_stopped_node_state
from p2p.node.running import NodeRunOptions
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import NODE
from tests.support.builders.statuses import PLAIN
from tests.unit.cli.harness import DOWN, URL, write_file


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--status"], "no loop has run there; use --data-dir to specify another folder"),
        (["--halt"], "no loop has run there; use --data-dir to specify another folder"),
        (["--watch"], "no node is running in"),
        (["--game", "hex9_2p"], "hex9_2p"),
        (["--set", "training.step=3"], "training.steps"),
        (["--seed", "1", "--set", "seed=2"], "seed is set twice on the command line"),
        (["--set", "safety.min_memory_gb=100000"], "set safety.min_memory_gb"),
        (["--halt", "--resume"], "use only one of --watch, --status, --halt and --resume"),
        (["--game", "hex8_2p", "--num-players", "2"], "use either --game, or"),
        (["--config", "nowhere.yaml"], "nowhere.yaml"),
    ],
)
def test_what_cannot_be_is_said_in_a_line(tmp_path: Path, arguments: list[str], message: str):
    done = CliRunner().invoke(app, ["loop", "--data-dir", str(tmp_path / "new"), *arguments])
    said = done.output if isinstance(done.exception, SystemExit) else str(done.exception)
    assert isinstance(done.exception, ConfigError | RingriftError | SystemExit)
    assert message in said
    assert not (tmp_path / "new").exists()


def test_several_games_are_one_word_each():
    assert parse_game_options("hex8_2p, square8_2p", None, None) == ("hex8_2p", "square8_2p")
    assert parse_game_options(None, "square8", 3) == ("square8_3p",)
    assert parse_game_options(None, None, 3) == ("hex8_3p",)
    assert parse_game_options(None, None, None) is None


def test_a_halt_is_written_where_no_loop_runs_and_stands_until_it_is_taken_back(tmp_path: Path):
    settings = Settings(node=NodeSettings(data_dir=tmp_path))

    async def begin() -> None:
        async with open_stopped_node_state(settings):
            pass

    asyncio.run(begin())
    assert [halt_or_resume(settings, name, "why") for name in ("halt", "halt", "resume", "resume")] == [
        (True, ""),
        (False, "already halted by admin"),
        (True, ""),
        (False, "nothing is halted"),
    ]


def test_a_folder_keeps_the_name_of_its_node(tmp_path: Path):
    folder = NodeSettings(data_dir=tmp_path)
    assert apply_stored_node_id(Settings(node=folder), NODE).node.node_id == NODE
    assert apply_stored_node_id(Settings(node=folder), None).node == folder
    said = Settings(node=NodeSettings(data_dir=tmp_path, node_id="another"))
    with pytest.raises(ConfigError, match="belongs to node here, not another"):
        apply_stored_node_id(said, NODE)


RUN_NODE = "p2p.node.running.run_node"


@pytest.fixture
def started(stub):
    """The nodes that were started; each ends at once with exit code 5."""
    stub("managers.machine.resource_monitor.explain_low_memory")
    return stub(RUN_NODE, 5)


def test_the_loop_runs_a_node_with_its_options_and_passes_on_its_exit_code(cli, started, compiled):
    cli("loop --seed 0 --cores 1 --minutes 2 --champions 3 --json", 5)
    settings, limits, display, _ = vars(started[0]).values()
    assert (settings.seed, settings.node.cores, limits) == (0, 1, NodeRunOptions(2, 3))
    assert isinstance(display, JsonLinesDisplay)
    assert len(compiled) == 1


def test_a_node_without_jobs_compiles_no_kernels(cli, started, compiled):
    cli("loop --set node.disable_local_tasks=true", 5)
    assert compiled == []


def test_a_cluster_node_must_listen_and_leaves_compiling_to_its_jobs(cli, started, compiled):
    cli("run-node --node-id gpu-1 --port 0 --spot --data-dir here --game hex8_3p --set seed=4", 5)
    settings, limits, display, _ = vars(started[0]).values()
    assert (settings.node.node_id, settings.node.port, settings.node.spot) == ("gpu-1", 0, True)
    assert (settings.node.data_dir.name, settings.games, settings.seed) == ("here", ("hex8_3p",), 4)
    assert (limits.must_listen, compiled) == (True, [])
    assert isinstance(display, PlainTextDisplay)


@pytest.mark.parametrize("command", ["loop", "run-node"])
def test_a_start_warns_of_ignored_settings_and_logs_without_secrets(cli, started, patch_function, monkeypatch, command):
    token = "0123456789abcdef" * 3

    async def run_node(*_):
        logging.getLogger("p2p.node").warning("the token is %s", token)
        return 0

    patch_function(RUN_NODE, run_node)
    monkeypatch.setenv("RINGRIFT_ADMIN_TOKEN", token)
    write_file(Path("token"), token[::-1]).chmod(0o600)
    write_file(Path("old.yaml"), "{auto_scaling: {}, node.admin_token_file: token}")
    warnings = cli(f"{command} --config old.yaml").stderr
    assert "auto_scaling" in warnings
    assert "warning: " in warnings
    assert "the token is ***" in Path("logs/coordination.log").read_text()


def test_a_second_loop_is_refused_even_if_the_first_has_only_just_started(cli, node, stub, started):
    node.responses["GET /health"] = {}
    assert "already running" in cli("loop", 2).stderr

    stub(RUN_NODE, FolderInUseError("locked"))
    node.responses["GET /health"] = [DOWN, {}, DOWN]
    assert "already running" in cli("loop", 2).stderr
    assert "locked" in cli("loop", 2).stderr


def test_a_failed_service_points_to_the_log(cli, stub, started):
    stub(RUN_NODE, ServiceFailedError("DISPATCHER has failed"))
    assert cli("loop", 1).stderr.endswith("logs/coordination.log\n")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--watch --status", "only one of"),
        (f"--status --url {URL}", "only with --halt or --resume"),
        (f"--halt --url {URL} --data-dir .", "not with --data-dir"),
        ("--status --game hex8_2p --board-type hex8", "use either"),
        ("--status --set seed=1 --set seed=2", "same setting twice"),
    ],
)
def test_conflicting_options_are_refused(cli, options, message):
    assert message in cli(f"loop {options}", 2).stderr


def test_a_remote_halt_goes_only_to_that_node(cli, node):
    cli(f"loop --halt --url {URL}", 3)
    node.responses["POST /admin/halt"] = {"changed": True, "seq": 1, "reason": ""}
    node.responses["POST /admin/resume"] = {"changed": False, "seq": 1, "reason": "nothing is halted"}
    assert cli(f"loop --halt --reason repairs --url {URL}").stdout == "halted\n"
    assert cli(f"loop --resume --url {URL}").stdout == "nothing is halted\n"
    assert json.loads(cli("loop --resume --json").stdout) == {"changed": False, "reason": "nothing is halted"}
    assert node.bodies == {"/admin/halt": {"reason": "repairs"}, "/admin/resume": {}}


def test_the_status_of_a_running_loop_is_shown_once_or_until_it_stops(cli, node, clock):
    node.responses["GET /status"] = [PLAIN, PLAIN, {"seq": 1}, {"seq": 2}, DOWN, KeyboardInterrupt()]
    assert "RingRift loop gpu-1" in cli("loop --status").stdout
    assert json.loads(cli("loop --status --json").stdout)["node_id"] == "gpu-1"

    watched = cli("loop --watch --json --set monitoring.refresh_seconds=4", 3)
    assert (watched.stdout, clock.slept_s) == ('{"seq":1}\n{"seq":2}\n', 8)
    cli("loop --watch", 0)


def test_the_secrets_of_node_conf_take_effect(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {})
    node_conf = write_file(tmp_path / "node.conf", f"RINGRIFT_ADMIN_TOKEN={'x' * 40}\n")
    node_conf.chmod(0o600)
    loaded = load_cli_settings(None, None, [], {}, None, node_conf)
    assert (os.environ["RINGRIFT_ADMIN_TOKEN"], loaded.remarks) == ("x" * 40, ())
