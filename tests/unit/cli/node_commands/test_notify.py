"""`ringrift notify test` succeeds only if every receiver accepts the message."""

import json

import pytest

DELIVERED = {"receiver": "chat", "delivered": True, "detail": "200"}
FAILED = {"receiver": "pager", "delivered": False, "detail": "500"}


@pytest.mark.parametrize(
    ("deliveries", "code", "lines"),
    [
        ([DELIVERED], 0, ["delivered: chat 200"]),
        ([DELIVERED, FAILED], 2, ["delivered: chat 200", "failed: pager 500"]),
        ([], 2, []),
    ],
)
def test_each_delivery_is_reported(cli, node, deliveries, code, lines):
    node.responses["POST /admin/notify/test"] = {"node": "a", "deliveries": deliveries}
    assert cli("notify test", code).stdout.splitlines() == lines
    assert json.loads(cli("notify test --json", code).stdout)["deliveries"] == deliveries
