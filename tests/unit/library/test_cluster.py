"""The client for a running cluster."""

from pathlib import Path

import pytest

from ringrift import Cluster, StorageError
from tests.support.nodes.recorded_node import RecordedNode

EXPORT = {"output_path": "exports", "shards": 1, "games": 1, "samples": 1, "problems": ["n2 is down"]}


def test_the_token_is_sent_with_requests():
    with RecordedNode({"GET /experiments": {"experiments": [], "testable": []}}) as node:
        assert Cluster(node.url, token="a-token-of-a-test").experiments.list() == ()
    assert node.requests[0].headers["Authorization"] == "Bearer a-token-of-a-test"


def test_a_partial_export_warns_and_an_empty_one_fails():
    with RecordedNode({"POST /admin/export": [EXPORT, EXPORT | {"shards": 0}]}) as node:
        with pytest.warns(UserWarning, match="n2 is down"):
            assert Cluster(node.url).export_games("hex8_2p") == Path("exports")
        with pytest.raises(StorageError, match="n2 is down"):
            Cluster(node.url).export_games("hex8_2p")
