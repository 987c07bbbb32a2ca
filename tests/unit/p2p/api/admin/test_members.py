"""Which requests about members a node handles itself, and which go to the leader."""

import pytest

from p2p.api.admin.members import member_admin_handlers, with_local_self_pause
from p2p.membership.member_admin import MemberActionProgress
from tests.support.nodes.direct_calls import DirectClient
from tests.support.system.threadless_loop import threadless


class FakeMember:
    """Both this node and the leader's MemberAdmin; the text of a response says which has handled it."""

    node = "here"

    def __init__(self, is_draining=False):
        self.is_draining = is_draining
        self.client = DirectClient(with_local_self_pause(member_admin_handlers(self, self), self))

    async def apply_pause_request(self, request):
        return MemberActionProgress(node=self.node, done=True, text="paused" if request.paused else "resumed")

    async def drain(self, node, *_):
        return MemberActionProgress(node=node, done=True, text="leader")

    pause = resume = drain


@pytest.mark.parametrize(
    ("path", "is_draining", "text"),
    [
        ("here/pause", False, "paused"),
        ("here/resume", False, "resumed"),
        ("here/resume", True, "leader"),
        ("peer/pause", False, "leader"),
        ("peer/resume", False, "leader"),
        ("peer/drain", False, "leader"),
    ],
)
@threadless
async def test_a_node_pauses_and_resumes_itself_but_the_leader_ends_a_drain(path, is_draining, text):
    client = FakeMember(is_draining).client
    assert (await client.json(f"POST /admin/nodes/{path}"))["text"] == text
    assert "invalid fields" in await client.error(f"POST /admin/nodes/{path}", {"dry_run": True})
