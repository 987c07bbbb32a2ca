"""`ringrift sync` reports what a node has fetched."""

import json

import pytest

DONE = {"done": True, "files": 5, "nodes": ["a", "b"], "problems": []}
SUMMARY = "asked 2 other nodes and received 5 files"


@pytest.mark.parametrize(
    ("changes", "lines"),
    [
        ({}, [SUMMARY]),
        ({"done": False, "problems": ["b is slow"]}, [f"{SUMMARY}; the node is still fetching more", "b is slow"]),
        ({"nodes": []}, ["this cluster has no other nodes"]),
    ],
)
def test_the_result_is_printed_with_its_problems(cli, node, changes, lines):
    node.responses["POST /admin/sync"] = DONE | changes
    assert cli("sync models").stdout.splitlines() == lines
    assert node.bodies == {"/admin/sync": {"what": "models"}}
    assert json.loads(cli("sync --json").stdout) == DONE | changes


def test_an_unknown_target_is_refused(cli):
    assert "choose from games, models, all" in cli("sync logs", 2).stderr
