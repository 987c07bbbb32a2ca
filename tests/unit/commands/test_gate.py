"""`ringrift gate`, with given results in place of games."""

import json

import pytest

from ringrift_core.commands.gate import run_gate_command
from ringrift_core.evaluation.gate import ci_regression


@pytest.mark.parametrize(
    ("game", "blocks", "code", "games"),
    [(None, [0, 0, 50], 0, set(ci_regression.CI_GAMES)), ("hex8_2p", [50, 0, 0], 1, {"hex8_2p"})],
)
def test_the_verdict_is_printed_written_and_returned(tmp_path, monkeypatch, capsys, game, blocks, code, games):
    monkeypatch.setattr(ci_regression, "play_fixed_match", lambda *_: blocks)
    output = tmp_path / "reports" / "gate.json"
    assert run_gate_command("ci", game, None, 7, output) == code
    matches = json.loads(output.read_text())["matches"]
    assert {match["game"] for match in matches} == games
    *lines, verdict = capsys.readouterr().out.splitlines()
    assert len(lines) == len(matches)
    assert "required: proven above" in lines[0]
    assert verdict == f"ci gate, seed 7: {('passed', 'failed')[code]}"
