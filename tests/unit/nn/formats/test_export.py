"""Exported nets: ONNX Runtime computes what our evaluator does, and the format's page is enough to feed it."""

import re
import sys
from pathlib import Path

import numpy as np
import onnx
import pytest
import torch
from safetensors import safe_open

from benchmarks.onnx_export import TOLERANCE, compare
from ringrift_core.commands.net import create_net_file, export_net_file
from ringrift_core.errors import RingriftError
from ringrift_core.game import Board, Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.observation import CELL_FIELDS, GLOBAL_FIELDS
from ringrift_core.nn.formats.checkpoint import load_checkpoint, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import ENCODER_DIGESTS, CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.nn.tactics.kernels.cell_flags import TACTICAL_FIELDS
from ringrift_core.players.baselines import to_evaluator_input
from ringrift_core.players.names import expert_net_path
from tests.tidy import ROOT

PAGE = (ROOT / "docs/formats/exported-net.md").read_text()
KEY = ConfigKey.parse("hex8_2p")


@pytest.mark.parametrize(
    ("game", "count"), [("square8_2p", 700), ("hex8_3p", 700), ("square19_3p", 32), ("hexagonal_2p", 32)]
)
def test_onnx_runtime_gives_the_same_numbers(tmp_path: Path, game: str, count: int):
    export_net_file(tmp_path / "net.onnx", Path("expert"), game)
    onnx.checker.check_model(tmp_path / "net.onnx", full_check=True)
    found = compare(expert_net_path(ConfigKey.parse(game)), tmp_path / "net.onnx", count)
    assert max(found["logits"], found["chances"]) < TOLERANCE
    assert found["lines_and_regions"] > 0 or count < 100


@pytest.mark.parametrize(("source", "name", "fields"), [(None, "expert", 22), (Path("expert-v2"), "expert-v2", 14)])
def test_the_default_is_the_expert_and_a_net_of_version_1_has_fewer_inputs(tmp_path: Path, source, name, fields):
    export_net_file(tmp_path / "net.onnx", source, str(KEY))
    cells = onnx.load(tmp_path / "net.onnx").graph.input[0]
    assert cells.type.tensor_type.shape.dim[1].dim_value == fields
    differences = compare(expert_net_path(KEY, name), tmp_path / "net.onnx", 64)
    assert max(differences["logits"], differences["chances"]) < TOLERANCE


def test_a_larger_net_for_four_players_too_and_the_comparison_can_fail(tmp_path: Path):
    torch.manual_seed(1)
    net, head = (
        Net(ConfigKey.parse("hex8_4p"), "micro", version=2),
        CheckpointMetadata(version=3, trained_at="2026-01-01"),
    )
    for name in ("a.pth", "b.pth"):
        with torch.no_grad():
            for weight in net.parameters():
                weight.add_(0.02 * torch.randn_like(weight))
        save_checkpoint(tmp_path / name, net, head)
    export_net_file(tmp_path / "a.onnx", tmp_path / "a.pth", None)
    same, other = (compare(tmp_path / name, tmp_path / "a.onnx", 64) for name in ("a.pth", "b.pth"))
    assert max(same["logits"], same["chances"]) < TOLERANCE < min(other["logits"], other["chances"])


@pytest.mark.parametrize("version", ENCODER_DIGESTS)
def test_the_program_on_the_page_feeds_what_our_encoder_does(tmp_path: Path, monkeypatch, capsys, version):
    create_net_file(tmp_path / "net.pth", "hex8_2p", None, 1, version=version)
    export_net_file(tmp_path / "hex8.onnx", tmp_path / "net.pth", None)
    monkeypatch.chdir(tmp_path)
    names: dict = {}
    exec(re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)[0], names)
    ours = PositionEncoder(Board.of("hex8"), version).encode(to_evaluator_input(GameBatch.start(KEY, 1), np.arange(1)))
    assert (names["cells"].tolist(), names["values"].tolist()) == (ours["cells"].tolist(), ours["globals"].tolist())
    Game.start(KEY).play(capsys.readouterr().out.rpartition(" ")[0])


def test_the_page_has_each_field_at_its_index():
    assert all(digest in PAGE for digest in ENCODER_DIGESTS.values())
    for part, fields in zip(PAGE.split("### ")[1:], ((*CELL_FIELDS, *TACTICAL_FIELDS), GLOBAL_FIELDS), strict=True):
        covered = []
        for first, last, name in re.findall(r"^\| (\d+)(?:(?:,| to) (\d+))? \| `(\w+)`", part, re.MULTILINE):
            assert fields[int(first)] in {name, f"{name}_0"}
            covered += range(int(first), int(last or first) + 1)
        assert covered == list(range(len(fields)))


def test_every_tactical_flag_is_documented_with_its_value():
    sections = (ROOT / "docs/formats/tactical-inputs.md").read_text().split("\n## ")[1:]
    documented = {
        int(index): re.findall(r"(?m)^\| (\d+) \| `(\w+)`", section)
        for section in sections
        for index in re.findall(r"\d+", section.splitlines()[0])
    }
    assert documented == {
        index: [(str(1 << bit), flag) for bit, flag in enumerate(flags)]
        for index, flags in enumerate(TACTICAL_FIELDS.values(), len(CELL_FIELDS))
    }


def test_safetensors_have_the_weights_and_say_whose_they_are(tmp_path: Path):
    export_net_file(tmp_path / "net.safetensors", expert_net_path(KEY), "Hex8-2P")
    checkpoint = load_checkpoint(expert_net_path(KEY))
    with safe_open(tmp_path / "net.safetensors", "pt") as file:
        assert (file.metadata()["sha256"], file.metadata()["config_key"]) == (checkpoint.sha256, "hex8_2p")
        torch.testing.assert_close({it: file.get_tensor(it) for it in file.keys()}, checkpoint.net.state_dict())  # noqa: SIM118


@pytest.mark.parametrize(
    ("name", "source", "game", "message"),
    [
        ("net.pth", None, "hex8_2p", "ends in .onnx or .safetensors"),
        ("net.onnx", None, None, "choose a net with --from"),
        ("net.onnx", expert_net_path(KEY), "square8_2p", "its config_key is 'hex8_2p'"),
        ("net.safetensors", None, "hex8_2p", r"needs the package safetensors.*\[export\]"),
    ],
)
def test_what_cannot_be_exported_is_explained(tmp_path: Path, monkeypatch, name, source, game, message):
    monkeypatch.setitem(sys.modules, "safetensors.numpy", None)
    with pytest.raises(RingriftError, match=message):
        export_net_file(tmp_path / name, source, game)
    assert list(tmp_path.iterdir()) == []
