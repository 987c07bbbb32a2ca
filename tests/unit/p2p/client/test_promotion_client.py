"""Polling for a promotion through outages, and for the installation of a champion."""

import pytest

from managers.promotion.installer import champion_file_condition
from managers.promotion.records import PromotionRequest
from managers.promotion.request_tickets import ticket_number
from p2p.client.promotion_client import FAILED_POLLS_MAX, POLL_S, PromotionClient, make_http_caller
from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import GAME, KEY, A
from tests.support.nodes.scripted_client import ScriptedClient
from tests.support.system.threadless_loop import loop_time, threadless

REQUEST = PromotionRequest.from_key(KEY, "a.pth")


def connect(responses, *, is_local=False):
    node = ScriptedClient()
    node.responses = responses
    return PromotionClient(make_http_caller(node), is_local=is_local)


@pytest.mark.parametrize(
    ("error", "is_local", "message", "polls"),
    [
        (NodeNotRunningError("down"), True, "the loop has stopped", 1),
        (NodeNotRunningError("down"), False, "down", FAILED_POLLS_MAX),
        (NodeRefusal("no leader", 503), True, "no leader", FAILED_POLLS_MAX),
        (NodeRefusal("forbidden", 403), False, "forbidden", 1),
    ],
)
@threadless
async def test_only_errors_that_may_pass_are_retried(error, is_local, message, polls):
    responses = {"POST /admin/promote": [{"number": 1, "request": REQUEST}], "GET /admin/promote/1": [error]}
    messages = []
    with pytest.raises(RingriftError, match=message):
        await connect(responses, is_local=is_local).promote(REQUEST, messages.append)
    assert loop_time() == polls * POLL_S
    assert "request 1" in messages[0]


@pytest.mark.parametrize(
    ("number", "message"), [(1, "submitted again"), (ticket_number(A), "neither a result nor an error")]
)
@threadless
async def test_a_ticket_with_another_path_counts_only_if_its_number_identifies_the_net(number, message):
    waiting = {"number": number, "request": REQUEST}
    done = waiting | {"progress": "done"}
    responses = {
        "POST /admin/promote": [waiting, done | {"error": "submitted again"}],
        f"GET /admin/promote/{number}": [done | {"request": PromotionRequest.from_key(KEY, "b.pth")}],
    }
    with pytest.raises(RingriftError, match=message):
        await connect(responses).promote(REQUEST, str)


@pytest.mark.parametrize(
    ("alive", "waited_s", "text"), [(["n2"], 3, "within 3 s on n2"), ([], 0, "on nodes that are not responding: n2")]
)
@threadless
async def test_only_live_nodes_get_time_to_install_a_champion(alive, waited_s, text):
    responses = {
        "POST /admin/distribute-model": [{"game": GAME, "sha256": A, "nodes": ["n1"], "missing": ["n2"]}],
        "GET /status": [{"node_id": "n1", "alive_peers": alive}],
    }
    assert await connect(responses).wait_until_installed(KEY, A, 3) == f"installed on n1; not installed {text}"
    assert loop_time() == waited_s


@threadless
async def test_a_node_that_has_failed_to_install_a_champion_is_not_waited_for():
    failure = champion_file_condition("Failed", "disk full", GAME, A).model_dump(mode="json") | {"node": "n2"}
    responses = {
        "POST /admin/distribute-model": [{"game": GAME, "sha256": A, "nodes": ["n1"], "missing": ["n2"]}],
        "GET /status": [{"node_id": "n1", "alive_peers": ["n2"], "conditions": [failure]}],
    }
    assert await connect(responses).wait_until_installed(KEY, A, 3) == "installed on n1; failed on n2 (disk full)"
