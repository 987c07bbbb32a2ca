"""Uploads in chunks, and work that outlasts its request."""

import asyncio
import hashlib
import shutil
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest

from managers.promotion.uploads import IDLE_S
from managers.state.ports import BusyError
from p2p.api.admin import uploads
from ringrift_core.errors import StorageError
from ringrift_core.registry.model_files import SIZE_MAX
from tests.support.builders.cluster_state import GAME, KEY, OTHER_GAME, A
from tests.support.builders.settings import build_settings
from tests.support.nodes.direct_calls import DirectClient, FakeLeader, in_background
from tests.support.system.threadless_loop import loop_time, threadless

SHA256 = hashlib.sha256(b"net").hexdigest()
START = "POST /admin/uploads"


@pytest.fixture
def node(tmp_path, monkeypatch):
    async def register_upload(path, key):
        if key not in {None, KEY}:
            raise StorageError("it is for another game")
        return SimpleNamespace(sha256=hashlib.sha256(path.read_bytes()).hexdigest())

    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=100e9))
    leader = FakeLeader(tmp_path)
    leader.intake.register_upload = register_upload
    leader.registry = SimpleNamespace(find=lambda _: SimpleNamespace(key=KEY))
    return leader


@asynccontextmanager
async def serving(node):
    api = uploads.UploadsApi(node, loop_time)
    async with in_background(api.service.run(lambda: None)):
        yield DirectClient(api.handlers)


async def start_upload(client, **fields):
    upload = await client.json(START, {"size_bytes": 3, **fields}, 201)
    return f"/admin/uploads/{upload['id']}"


@threadless
async def test_an_upload_completes_once_all_chunks_have_arrived(node):
    async with serving(node) as client:
        path = await start_upload(client, game=GAME, sha256=SHA256)
        await client.json(f"POST {path}", b"ne")
        assert "only 2 of 3 bytes" in await client.error(f"POST {path}/complete", status=409)
        await client.json(f"POST {path}?offset=2", b"t")
        upload = await client.json(f"POST {path}/complete")
        assert (upload["done"], upload["game"], upload["model_path"]) == (True, GAME, f"versions/{SHA256}.pth")
        assert await client.json(f"POST {path}/complete") == upload
        await client.json(f"DELETE {path}")
        await client.error(f"POST {path}/complete", status=404)


@pytest.mark.parametrize(("fields", "message"), [({"sha256": A}, "damaged"), ({"game": OTHER_GAME}, "another game")])
@threadless
async def test_an_upload_that_differs_from_its_announcement_is_discarded(node, fields, message):
    async with serving(node) as client:
        path = await start_upload(client, **fields)
        await client.json(f"POST {path}", b"net")
        assert message in await client.error(f"POST {path}/complete")
        await client.error(f"POST {path}/complete", status=404)


@pytest.mark.parametrize(
    ("stored", "game", "expected"),
    [(b"net", GAME, (True, 3)), (b"bad", GAME, (False, 0)), (b"net", OTHER_GAME, (False, 0))],
)
@threadless
async def test_only_an_intact_copy_for_the_same_game_saves_the_transfer(node, stored, game, expected):
    node.store_net(SHA256, stored)
    async with serving(node) as client:
        upload = await client.json(START, {"size_bytes": 3, "sha256": SHA256, "game": game}, 201)
    assert (upload["done"], upload["received_bytes"]) == expected


@threadless
async def test_an_upload_must_fit_the_size_limits_and_the_disk_reserve(node):
    node.settings = build_settings(node={"disk_floor_gb": 101})
    async with serving(node) as client:
        assert "is empty" in await client.error(START, {"size_bytes": 0})
        assert "is larger" in await client.error(START, {"size_bytes": SIZE_MAX + 1}, 413)
        assert "too full" in await client.error(START, {"size_bytes": 3}, 503)


@threadless
async def test_an_abandoned_upload_is_deleted(node):
    assert uploads.UploadsApi(node, loop_time).service.progress_s > uploads.CLEANUP_S
    async with serving(node) as client:
        path = await start_upload(client)
        await client.json(f"POST {path}", b"ne")
        await asyncio.sleep(IDLE_S + 2 * uploads.CLEANUP_S)
    assert list(node.folder.incoming_nets.iterdir()) == []


@threadless
async def test_operations_are_bounded_and_a_result_that_nobody_collects_expires(monkeypatch):
    monkeypatch.setattr(uploads, "OPERATIONS_MAX", 1)
    operations = uploads.PolledOperations()
    work = partial(asyncio.sleep, 2)
    async with in_background(operations.accept_work_during(asyncio.Event().wait)):
        assert not await operations.start_or_poll("abandoned", work, 1)
        with pytest.raises(BusyError, match="already being transferred"):
            await operations.start_or_poll("second", work)
        await asyncio.sleep(uploads.RESULT_S + 2)
        assert await operations.start_or_poll("second", work)
        assert await operations.start_or_poll("third", work)


@threadless
async def test_operations_end_with_their_service():
    operations = uploads.PolledOperations()
    forever = asyncio.Event().wait
    async with in_background(operations.accept_work_during(forever)):
        poll = asyncio.create_task(operations.start_or_poll("net", forever))
        await asyncio.sleep(1)
    assert await poll is False
    with pytest.raises(BusyError, match="not running"):
        await operations.start_or_poll("net", forever)
