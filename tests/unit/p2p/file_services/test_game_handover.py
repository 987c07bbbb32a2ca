"""Unfinished games move to another node, and are deleted only once it has them."""

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.selfplay.unfinished_files import list_unfinished, store_unfinished_file
from tests.support.builders.cluster_state import A
from tests.support.nodes.exchange_node import fake_shard, sha256

SHARD = fake_shard(1)
CONTENT = SHARD.manifest.replace(b"\n", b"") + b"\n" + SHARD.content
DIGEST = sha256(CONTENT)


def test_unfinished_games_stay_until_a_node_has_accepted_them(build_node):
    node = build_node("a", "b", "c")
    store_unfinished_file(node.folder.unfinished, CONTENT)
    node.run(node.files.unfinished.send_to_peers(["b", "c"]))
    assert node.files.catalogue.find_path(DIGEST).read_bytes() == CONTENT
    node.peers["c"].routes[f"POST /cluster/games/{DIGEST}"] = b"{}"
    node.run(node.files.unfinished.send_to_peers(["b", "c"]))
    assert not list_unfinished(node.folder.unfinished)


def test_unfinished_games_are_stored_only_if_they_have_the_announced_digest(build_node):
    node = build_node("a", "b")
    node.peers["b"].blobs = {A: CONTENT, DIGEST: CONTENT}
    with pytest.raises(StorageError, match="SHA-256"):
        node.run(node.files.unfinished.receive_from_peer("b", A))
    node.run(node.files.unfinished.receive_from_peer("b", DIGEST))
    assert [path.read_bytes() for path in list_unfinished(node.folder.unfinished)] == [CONTENT]
