"""One node at a time has a role: it keeps it as long as it renews the lease, and others get it after that."""

import asyncio

from managers.state.commands import TakeRole
from managers.state.exclusive_role import LEASE_S, RENEW_BEFORE_S, ExclusiveRole
from managers.state.records.members import DISTILLATION_LEADER
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import StateBuilder


class Nodes(StateBuilder):
    """A cluster whose nodes want the same role."""

    def __init__(self) -> None:
        super().__init__()
        self.written: list[object] = []
        self.trouble = ""

    def role(self, node: str, session: int = 1) -> ExclusiveRole:
        self.join(node, session=session)

        async def write(body):
            if self.trouble:
                raise StorageError(self.trouble)
            self.written.append(body)
            return self.submit(body, client=f"{node}/{session}/X")

        return ExclusiveRole(DISTILLATION_LEADER, node, session, self, write, lambda: self.now)


def test_the_first_one_keeps_it_with_few_writes_until_it_gives_it_back():
    async def run() -> None:
        nodes = Nodes()
        a, b = nodes.role("a"), nodes.role("b")
        assert (a.lease, a.other_holder) == (None, None)
        assert await a.acquire() == ""
        assert "a holds DISTILLATION_LEADER" in await b.acquire()
        assert (a.other_holder, b.other_holder) == (None, "a")
        nodes.written.clear()
        nodes.now += LEASE_S - RENEW_BEFORE_S
        assert await a.acquire() == ""
        assert nodes.written == []
        nodes.now += 1
        assert await a.acquire() == ""
        assert [type(it) for it in nodes.written] == [TakeRole]
        await a.release()
        assert await b.acquire() == ""
        assert a.other_holder == "b"

    asyncio.run(run())


def test_another_one_gets_it_when_the_lease_of_a_lost_node_has_ended():
    async def run() -> None:
        nodes = Nodes()
        a, b = nodes.role("a"), nodes.role("b")
        await a.acquire()
        nodes.trouble = "no majority"
        nodes.now += RENEW_BEFORE_S
        assert await a.acquire() == "no majority"
        nodes.now += LEASE_S - RENEW_BEFORE_S
        assert b.other_holder is None
        nodes.trouble = ""
        assert await b.acquire() == ""
        assert await nodes.role("b", 2).acquire() == "", "a node that was restarted has the role of its last session"

    asyncio.run(run())
