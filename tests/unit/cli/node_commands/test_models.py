"""`ringrift models`: uploads, labels, and downloads that overwrite nothing."""

import hashlib
import json
from pathlib import Path

import pytest

from tests.support.builders.cluster_state import GAME
from tests.unit.cli.harness import model_row, write_file

DIGEST = hashlib.sha256(b"weights").hexdigest()
NET = model_row(DIGEST, version=3, name="mine", note="first line\nsecond line")


@pytest.fixture(autouse=True)
def _serve_net(node):
    node.train(GAME, nets=[NET])
    node.accept_upload(NET)
    node.responses[f"POST /models/{DIGEST}/fetch"] = {"done": True}
    node.responses[f"GET /models/{DIGEST}/file"] = b"weights"
    node.responses[f"POST /admin/models/{DIGEST}/label"] = model_row(DIGEST)


def test_an_uploaded_net_is_printed_with_its_label(cli, node):
    write_file(Path("net.pth"), "weights")
    assert cli("models upload net.pth --name mine").stdout == f"{GAME} {DIGEST[:16]}: mine\n{NET.note}\n"
    assert node.bodies["/admin/models"]["name"] == "mine"


@pytest.mark.parametrize(
    ("out", "path"), [("new/a.pth", "new/a.pth"), ("new", f"new/{NET.filename}"), ("old.d", f"old.d/{NET.filename}")]
)
def test_a_download_goes_to_a_file_or_into_a_folder(cli, out, path):
    Path("old.d").mkdir()
    assert cli(f"models download mine -o {out}").stdout == f"{path}\n"
    assert Path(path).read_bytes() == b"weights"


@pytest.mark.parametrize(("content", "code"), [("weights", 0), ("my thesis", 2)])
def test_a_download_never_replaces_a_different_file(cli, content, code):
    file = write_file(Path("existing"), content)
    cli("models download mine -o existing", code)
    assert file.read_text() == content


def test_the_bundled_net_is_copied_from_this_installation(cli, stub):
    stub("p2p.cli.cluster_lookup.expert_net_path", write_file(Path("bundled/hex8_2p.pth"), "expert"))
    cli("models download expert")
    assert Path("expert-hex8_2p.pth").read_text() == "expert"


def test_a_label_is_shown_or_set_and_labelling_the_expert_adds_it(cli, node):
    assert json.loads(cli("models label v3 --json").stdout)["name"] == "mine"
    assert node.bodies == {}
    assert cli("models label v3 --name=").stdout.endswith(": no name\n")
    cli("models label expert --note strong")
    assert node.bodies == {
        f"/admin/models/{DIGEST}/label": {"name": "", "note": None},
        "/admin/models": {"game": GAME, "model_path": "expert", "name": None, "note": "strong"},
    }


def test_a_truncated_list_says_so(cli, node):
    assert "Showing" not in cli("models").stdout
    node.responses["GET /models"]["total"] = 6000
    assert "Showing 1 of 6,000 nets" in cli("models").stdout


def test_growing_prints_its_job_as_json(cli, node):
    node.responses["POST /admin/train"] = {"job": "training-7"}
    assert json.loads(cli("models --grow micro --json").stdout) == {"job": "training-7"}


@pytest.mark.parametrize("option", ["--json", "--data-dir other"])
def test_an_option_before_the_command_is_refused(cli, option):
    assert "put the options after" in cli(f"models {option} label v3", 2).stderr
