"""A feed serves nothing from a state that its voter has replaced."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.log.base import ConsensusBase
from p2p.consensus.nonvoter.codec import RecordBatch, WatchSnapshotChunk, decode_response
from p2p.consensus.nonvoter.watch_feed import SNAPSHOTS_MAX, WatchFeed, WatchFeedLimits, WatchRequest
from tests.support.system.threadless_loop import run_threadless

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


def answer(feed, *request):
    return decode_response(run_threadless(feed.answer(WatchRequest(*request))))


def test_a_feed_keeps_the_records_that_fit_its_bytes_and_sends_at_least_one():
    replica = ConsensusBase(LATEST_RECORD)
    feed = WatchFeed(replica, bytes, WatchFeedLimits(bytes_max=6, response_bytes_max=2))
    for base in (1, 10):
        replica._replace_state(b"base", base)
        replica._apply(b"one")
        assert isinstance(answer(feed, base - 1), WatchSnapshotChunk)
        replica._apply(b"two")
        replica._apply(b"six")
        assert answer(feed, base + 1) == RecordBatch(base + 2, (b"two",))
        assert isinstance(answer(feed, base), WatchSnapshotChunk)


def test_only_the_latest_snapshots_can_be_continued():
    replica = ConsensusBase(LATEST_RECORD)
    feed = WatchFeed(replica, bytes)
    for version in range(1, SNAPSHOTS_MAX + 2):
        replica._replace_state(b"state", version)
        assert answer(feed, 0).version == version
    assert answer(feed, 0, 0, (2, 3)) == WatchSnapshotChunk(2, 5, 3, b"te")
    replica._apply(b"later")
    assert answer(feed, 0, 0, (1, 3)) == WatchSnapshotChunk(SNAPSHOTS_MAX + 1, 5, 0, b"state")


@pytest.mark.parametrize(("since", "waited_s"), [(0, 0), (1, 2), (2, 2), (5, 10)])
def test_a_poll_waits_for_news_or_for_its_voter_to_catch_up(since, waited_s):
    replica = ConsensusBase(LATEST_RECORD)
    feed = WatchFeed(replica, bytes)

    def apply():
        replica._apply(b"record")
        replica._wake_waiters()

    async def time_poll():
        loop = asyncio.get_running_loop()
        if since:
            apply()
        loop.call_later(2, apply)
        await feed.answer(WatchRequest(since, wait_s=10))
        return loop.time()

    assert run_threadless(time_poll()) == waited_s
    assert feed.waiters == 0
