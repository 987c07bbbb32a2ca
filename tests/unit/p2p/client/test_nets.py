"""NetClient: uploads in chunks, retries, downloads and dry runs."""

import hashlib

import pytest

from p2p.client import nets
from p2p.transport.client.errors import NodeRefusal, NodeUnreachable
from ringrift_core.errors import InvalidArgumentError, RingriftError, StorageError
from tests.support.builders.cluster_state import GAME, KEY, A, gauntlet_outcome, single_node
from tests.support.nodes.scripted_client import ScriptedClient, job_response

CONTENT = b"0123456789"
SHA256 = hashlib.sha256(CONTENT).hexdigest()
MODEL = {
    **dict.fromkeys(("version", "role", "elo", "elo_margin", "arch", "parent", "path")),
    "game": GAME,
    "sha256": A,
    "status": "candidate",
    "at": 1,
    "size_bytes": 10,
    "reason": "",
    "name": "best",
}
CHUNK = "POST /admin/uploads/u"
FETCH = f"POST /models/{SHA256}/fetch"
DOWN = NodeUnreachable("it is down")


def upload_status(received_bytes, **fields):
    return {"id": "u", "received_bytes": received_bytes, **fields}


@pytest.fixture
def node(monkeypatch):
    node = ScriptedClient()
    node.responses = {
        "POST /admin/uploads": [upload_status(0)],
        f"{CHUNK}/complete": [upload_status(10), upload_status(10, done=True, game=GAME, model_path="u.pth")],
        "DELETE /admin/uploads/u": [DOWN],
        "POST /admin/models": [{"done": False}, {"done": True, "model": MODEL}],
    }
    monkeypatch.setattr(nets, "time", node)
    monkeypatch.setattr(nets, "CHUNK_BYTES_MAX", 8)
    monkeypatch.setattr(nets, "CHUNK_BYTES_MIN", 2)
    return node


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "run.pth"
    path.write_bytes(CONTENT)
    return path


def test_an_upload_is_sent_validated_and_added_with_its_label(node, file):
    node.responses[CHUNK] = [upload_status(8), upload_status(10)]
    progress = []
    assert nets.NetClient(node, progress.append).upload(file, name="best", note="wide").sha256 == A
    assert node.requests[0][1]["sha256"] == SHA256
    assert node.requests[1:3] == [(f"{CHUNK}?offset=0", b"01234567"), (f"{CHUNK}?offset=8", b"89")]
    assert node.requests[-1][1] == {
        "game": GAME,
        "model_path": "u.pth",
        "default_name": "run",
        "name": "best",
        "note": "wide",
    }
    assert [line.split()[0] for line in progress] == ["uploading:", "uploading:", "validating", "adding"]
    assert node.slept_s == nets.RETRY_S


def test_a_failing_chunk_is_made_smaller_before_it_is_retried(node, file):
    node.responses[CHUNK] = [DOWN]
    with pytest.raises(NodeUnreachable):
        nets.NetClient(node).upload(file)
    assert [body for _, body in node.requests[1:-1]] == [b"01234567"] + [b"01"] * (nets.RETRIES_MAX + 1)


def test_a_refused_chunk_ends_and_deletes_the_upload(node, file):
    node.responses[CHUNK] = [NodeRefusal("forbidden", 403)]
    with pytest.raises(NodeRefusal):
        nets.NetClient(node).upload(file)
    assert [line for line, _ in node.requests[1:]] == [f"{CHUNK}?offset=0", "DELETE /admin/uploads/u"]


def test_a_long_note_or_a_missing_or_shrinking_file_is_explained(node, file):
    client = nets.NetClient(node, lambda _: file.write_bytes(b""))
    with pytest.raises(InvalidArgumentError, match="at most"):
        client.upload(file, note="x" * 100_000)
    with pytest.raises(StorageError, match="cannot be read"):
        client.upload(file.with_name("missing.pth"))
    with pytest.raises(StorageError, match="changed during the upload"):
        client.upload(file)


def test_a_download_outlasts_an_election_and_a_damaged_one_replaces_nothing(node, tmp_path):
    node.responses[FETCH] = [NodeRefusal("no leader", 503), {"done": False}, {"done": True}]
    node.responses[f"GET /models/{SHA256}/file"] = [CONTENT, CONTENT[:5]]
    progress = []
    client = nets.NetClient(node, progress.append)
    client.download(SHA256, tmp_path / "net.pth")
    assert (progress, node.slept_s) == (["downloading the net", "retrying: no leader"], 2 * nets.RETRY_S)
    with pytest.raises(StorageError, match="damaged"):
        client.download(SHA256, tmp_path / "net.pth")
    assert (tmp_path / "net.pth").read_bytes() == CONTENT


@pytest.mark.parametrize("error", [NodeRefusal("unknown net", 404), RingriftError("another version")])
def test_a_lasting_error_is_not_retried(node, error):
    node.responses[FETCH] = [error]
    with pytest.raises(type(error)):
        nets.NetClient(node).fetch_to_node(SHA256)
    assert len(node.requests) == 1


def test_a_net_is_found_by_digest_or_by_a_search(node):
    node.responses = {f"GET /models/{A}": [MODEL], "GET /models": [{"models": [MODEL], "total": 1}]}
    assert nets.NetClient(node).find(A) == nets.NetClient(node).find("best", "Hex8 2p")
    assert node.requests[-1][0] == f"GET /models?game={GAME}&search=best"


def test_a_missing_permission_is_not_taken_for_a_missing_file(node):
    node.responses["POST /admin/promote"] = [NodeRefusal("missing", 404), NodeRefusal("forbidden", 403)]
    assert not nets.NetClient(node).node_has_net_file("u.pth", KEY)
    with pytest.raises(NodeRefusal):
        nets.NetClient(node).node_has_net_file("u.pth", KEY)


def test_a_dry_run_waits_for_its_job_to_appear_and_to_end(node):
    cluster = single_node()
    task = cluster.job(cluster.add_candidate(A)).task
    node.responses[f"POST /admin/models/{A}/dry-run"] = [{"job": "j1"}]
    node.responses["GET /jobs/j1"] = [
        NodeRefusal("unknown job", 404),
        job_response(why="playing"),
        job_response(ended_at=2, spec=task, outcome=gauntlet_outcome()),
        job_response(ended_at=2, why="cancelled"),
    ]
    progress = []
    client = nets.NetClient(node, progress.append)
    result = client.run_dry_gauntlet("u.pth", GAME)
    assert (result.passed, result.promoted, progress[-1], node.slept_s) == (
        True,
        False,
        "j1: playing",
        3 * nets.RETRY_S,
    )
    with pytest.raises(RingriftError, match="without a result: cancelled"):
        client.run_dry_gauntlet("u.pth", GAME)
