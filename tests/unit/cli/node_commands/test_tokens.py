"""`ringrift-p2p tokens`: what is asked, and what a person reads."""

import pytest
import typer
from typer.testing import CliRunner

from p2p.cli.node import app
from p2p.cli.node_commands.tokens import create, use
from p2p.membership.join.guest_tokens import create_join_token
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.recorded_node import RecordedNode

ROW = {"node": "guest.0123abcd", "until": 1_700_000_000.0, "token": ""}


def typed(node: RecordedNode, *words: str) -> str:
    done = CliRunner().invoke(app, ["tokens", *words, "--url", node.url])
    assert done.exit_code == 0, done.output
    return done.output


def test_a_token_to_look_is_printed_as_it_is_typed():
    with RecordedNode({"POST /admin/tokens": {"tokens": [{**ROW, "token": "rrv1.abc", "look": True}]}}) as node:
        made = typed(node, "create", "--look", "--for", "30d")
        assert made == "guest.0123abcd, opens the dashboard, until 2023-11-14 22:13 UTC\n  rrv1.abc\n"
        assert node.requests[-1].body == {"for_s": 30 * 86_400.0, "uses": 1, "look": True}


def test_tokens_are_made_listed_and_revoked():
    removed = {"node": "guest.0123abcd", "done": True, "text": "guest.0123abcd was removed; its name can be used again"}
    with RecordedNode(
        {
            "POST /admin/tokens": {"tokens": [{**ROW, "token": "rr1.abc"}]},
            "GET /admin/tokens": [{"tokens": [ROW]}, {"tokens": []}],
            "POST /admin/nodes/guest.0123abcd/remove": removed,
        }
    ) as node:
        made = typed(node, "create", "--for", "24h", "--uses", "1")
        assert made == "guest.0123abcd, until 2023-11-14 22:13 UTC\n  ringrift tokens use rr1.abc\n"
        assert node.requests[-1].body == {"for_s": 86_400.0, "uses": 1, "look": False}
        assert typed(node, "list") == "guest.0123abcd, until 2023-11-14 22:13 UTC\n"
        assert typed(node, "revoke", "guest.0123abcd") == "guest.0123abcd was removed; its name can be used again\n"
        assert typed(node, "list") == "no unused tokens\n"


@pytest.mark.parametrize("duration", ["400d", "30s"])
def test_the_limits_of_a_lifetime_are_named_in_days_and_minutes(duration):
    with pytest.raises(typer.BadParameter, match=f"from 1 minute to 365 days, not {duration}"):
        create(duration)


def test_an_expired_token_is_refused(tmp_path):
    _, token = create_join_token(StateBuilder().state.model_copy(update={"cluster_id": "c" * 32}), [], until=1.7e9)
    with pytest.raises(RingriftError, match="expired on 2023-11-14 22:13 UTC; ask the cluster's owner for a new token"):
        use(token, tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_a_redeemed_token_is_followed_by_the_start_command(cli, stub, tmp_path):
    stub("p2p.membership.join.guest_tokens.redeem_join_token", "guest.0123abcd")
    assert cli("tokens use rr1.abc").stdout.endswith(
        f"guest.0123abcd; start it: ringrift run-node --data-dir {tmp_path}\n"
    )


def test_json_is_the_response_of_the_node(cli, node):
    node.responses["GET /admin/tokens"] = {"tokens": []}
    assert cli("tokens list --json").stdout == '{"tokens":[]}\n'
