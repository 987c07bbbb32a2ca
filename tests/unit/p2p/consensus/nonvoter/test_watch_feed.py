"""A feed serves nothing from a state that its voter has replaced."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.log.base import ConsensusBase
from p2p.consensus.nonvoter.codec import decode_response
from p2p.consensus.nonvoter.watch_feed import WatchFeed, WatchRequest

LATEST_RECORD = SimpleNamespace(initial=bytes, apply=lambda _state, record: (record, None))  # a state machine


def test_a_feed_forgets_the_snapshot_and_records_that_its_voter_has_rolled_back():
    replica = ConsensusBase(LATEST_RECORD)
    feed = WatchFeed(replica, bytes)

    async def run() -> None:
        for payload in (b"diverged", b"agreed"):
            replica._replace_state(b"base", 1)
            replica._apply(payload)
            assert decode_response(await feed.answer(WatchRequest(since=0))).content == payload
            assert decode_response(await feed.answer(WatchRequest(since=1))).payloads == (payload,)

    asyncio.run(run())


@pytest.mark.parametrize("is_serializing", [False, True])
def test_a_feed_notices_a_resync_at_the_same_version(is_serializing):
    replica = ConsensusBase(LATEST_RECORD)
    feed = WatchFeed(replica, bytes)
    replica._apply(b"base")
    replica._apply(b"diverged")

    async def run() -> None:
        earlier_request = asyncio.create_task(feed.answer(WatchRequest(since=0)))
        await (asyncio.sleep(0) if is_serializing else earlier_request)
        replica._replace_state(b"agreed", 2)
        await earlier_request
        for since in (0, 1):
            assert decode_response(await feed.answer(WatchRequest(since))).content == b"agreed"

    asyncio.run(run())
