"""Who reports the status of an upgrade, and how a leader of an older release is handled."""

import pytest
from aiohttp import web
from pydantic import RootModel

from p2p.api.admin.schema_upgrade import FINALIZE, schema_upgrade_handlers, upgrade_old_leader_errors
from p2p.transport.server.error_responses import RequestError, error_response
from tests.support.nodes.direct_calls import DirectClient
from tests.support.system.threadless_loop import threadless


class FakeUpgrade:
    def __init__(self, is_leader_old=False):
        self.is_leader_old = is_leader_old
        self.steps = []

    async def leader_lacks_schema(self, _schema):
        return self.is_leader_old

    async def status(self):
        return RootModel("own")

    async def finalize(self, **_options):
        self.steps.append("finalize")
        return await self.status()

    async def seed_settings(self):
        self.steps.append("seed")

    async def require_members_ready(self, **_options):
        raise RequestError("n1 is outdated")


@pytest.mark.parametrize(
    ("is_leader_old", "status", "expected"), [(False, 200, "leader"), (False, 503, "own"), (True, 200, "own")]
)
@threadless
async def test_the_status_comes_from_a_leader_that_is_current_and_responding(is_leader_old, status, expected):
    async def leader(_request):
        return web.json_response("leader", status=status)

    client = DirectClient(schema_upgrade_handlers(FakeUpgrade(is_leader_old), lambda _: leader, None))
    assert await client.json("GET /upgrade") == expected


@threadless
async def test_the_settings_are_stored_before_a_finalization_is_confirmed():
    upgrade = FakeUpgrade()
    await DirectClient(schema_upgrade_handlers(upgrade, None, upgrade.seed_settings)).json(FINALIZE)
    assert upgrade.steps == ["finalize", "seed"]


@threadless
async def test_a_finalization_under_an_old_leader_names_the_outdated_members():
    rewriters = upgrade_old_leader_errors(FakeUpgrade(is_leader_old=True))[FINALIZE]
    with pytest.raises(RequestError, match="outdated"):
        await rewriters.request(b"{}")
    with pytest.raises(RequestError, match="outdated"):
        await rewriters.error(error_response(404, "no such path").body)
    for content in (b"<html>", error_response(409, "busy").body):
        assert await rewriters.error(content) == content
