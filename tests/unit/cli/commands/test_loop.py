"""What `ringrift loop` refuses before it does anything, and the names of its games."""

import asyncio
from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2p.cli.commands.loop import halt_or_resume, parse_game_options
from p2p.cli.main import app
from p2p.node.data_folder import apply_stored_node_id, open_stopped_node_state
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import NODE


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
