"""Transfers by rsync: who goes first, how many at once, what becomes of one that hangs."""

import asyncio
import shutil
from contextlib import AsyncExitStack
from itertools import product
from pathlib import Path

import pytest

from p2p.client import BandwidthCoordinatedRsync, TransferPriority, bandwidth, get_bandwidth_manager
from p2p.client.bandwidth import EXPIRY_S, PER_HOST_MAX, TRANSFERS_MAX, BandwidthManager
from ringrift_core.errors import RulesError
from tests.support.system.skips import SYSTEM_PACKAGES
from tests.support.system.threadless_loop import threadless
from tests.support.system.waiting import DEADLINE_S, wait_until


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


def test_the_more_important_transfer_goes_first_and_gets_the_larger_share():
    async def run() -> list[str]:
        manager, order = BandwidthManager(100.0), list[str]()

        async def transfer(name: str, priority: TransferPriority) -> None:
            async with manager.allocate(name, priority):
                order.append(name)

        async with AsyncExitStack() as stack:
            for number in range(TRANSFERS_MAX):
                await stack.enter_async_context(manager.allocate(f"host-{number}"))
            tasks = [
                asyncio.create_task(transfer("old", TransferPriority.LOW)),
                asyncio.create_task(transfer("champion", TransferPriority.CRITICAL)),
            ]
            await asyncio.sleep(0)
            waiting = manager.get_status()["waiting"]
            assert waiting == [{"host": "old", "priority": "LOW"}, {"host": "champion", "priority": "CRITICAL"}]
        await asyncio.gather(*tasks)
        async with manager.allocate("a") as normal, manager.allocate("b", TransferPriority.HIGH) as high:
            assert (normal.mbit, high.mbit) == (25, 37.5)
        assert manager.get_status()["active"] == []
        return order

    assert asyncio.run(run()) == ["champion", "old"]


def test_a_host_that_is_busy_holds_up_only_its_own_transfers():
    async def run() -> None:
        manager = BandwidthManager()
        async with AsyncExitStack() as stack:
            for _ in range(PER_HOST_MAX):
                await stack.enter_async_context(manager.allocate("busy"))
            blocked = asyncio.create_task(stack.enter_async_context(manager.allocate("busy", TransferPriority.HIGH)))
            await asyncio.sleep(0)
            async with asyncio.timeout(DEADLINE_S), manager.allocate("idle"):
                assert not blocked.done()
            blocked.cancel()
            await asyncio.gather(blocked, return_exceptions=True)
            assert manager.get_status()["waiting"] == []

    asyncio.run(run())


def test_a_transfer_that_never_ends_loses_its_place():
    async def run() -> None:
        clock = Clock()
        manager = BandwidthManager(monotonic=clock)
        async with manager.allocate("a"), manager.allocate("a"):
            clock.now = EXPIRY_S + 1
            async with asyncio.timeout(DEADLINE_S), manager.allocate("a"):
                assert len(list(manager.get_status()["active"])) == 1

    asyncio.run(run())


@pytest.mark.skipif(shutil.which("rsync") is None, reason=f"needs rsync. To enable: {SYSTEM_PACKAGES}")
def test_rsync_copies_and_says_why_it_cannot(tmp_path: Path):
    (tmp_path / "from").mkdir()
    (tmp_path / "from/a file").write_text("x")
    source, target = f"{tmp_path}/from/", f"{tmp_path}/to/"
    rsync = BandwidthCoordinatedRsync(BandwidthManager(1000.0))
    done = asyncio.run(rsync.sync(source, target, "here", TransferPriority.HIGH))
    assert done.success, done
    assert (tmp_path / "to/a file").read_text() == "x"
    failed = asyncio.run(rsync.sync(f"{tmp_path}/missing", target, "here"))
    assert not failed.success
    assert "missing" in (failed.error or "")
    with pytest.raises(RulesError, match="dash"):
        asyncio.run(rsync.sync("--rsh=sh", target, "here"))


def test_without_rsync_it_says_what_to_install():
    with pytest.raises(RulesError, match="apt-get install rsync"):
        asyncio.run(BandwidthCoordinatedRsync(rsync="no-such-program").sync("a", "b", "here"))
    assert get_bandwidth_manager() is get_bandwidth_manager()


def test_shares_stay_within_the_total_as_transfers_come_and_go():
    async def run() -> None:
        for priorities in product(TransferPriority, repeat=TRANSFERS_MAX + 1):
            manager, active = BandwidthManager(100.0), []
            async with AsyncExitStack() as stack:
                for number, priority in enumerate(priorities):
                    if len(active) == TRANSFERS_MAX:
                        await active.pop(0)[0].aclose()
                    transfer = await stack.enter_async_context(AsyncExitStack())
                    active.append(
                        (transfer, await transfer.enter_async_context(manager.allocate(str(number), priority)))
                    )
                    limits = [manager.limit_mbit(allocation) for _, allocation in active]
                    assert 0 < min(limits) <= sum(limits) <= 100.001

    asyncio.run(run())


@pytest.mark.skipif(shutil.which("rsync") is None, reason=f"needs rsync. To enable: {SYSTEM_PACKAGES}")
def test_a_lone_rsync_uses_the_total_and_resumes_at_its_share_when_another_starts(tmp_path: Path):
    source, target, log, wrapper = (tmp_path / name for name in ("from", "to", "limits", "rsync"))
    source.write_bytes(bytes(range(256)) * 2000)
    # The first run is slowed down, so that it cannot finish before the other transfer starts.
    wrapper.write_text(
        f'#!/bin/sh\n[ -e {log} ] && limit=$3\necho $3 >> {log}\nexec rsync $1 $2 ${{limit:---bwlimit=1}} "$5" "$6"\n'
    )
    wrapper.chmod(0o700)

    async def run() -> None:
        manager = BandwidthManager(100.0)
        copy = asyncio.create_task(BandwidthCoordinatedRsync(manager, str(wrapper)).sync(str(source), str(target), "a"))
        await asyncio.to_thread(wait_until, lambda: log.exists() and bool(log.read_text()), "rsync")
        async with manager.allocate("b"):
            assert (await copy).success

    asyncio.run(run())
    assert log.read_text().split() == ["--bwlimit=12207", "--bwlimit=3051"]
    assert target.read_bytes() == source.read_bytes()


@threadless
async def test_a_slot_counts_down_and_loses_its_bandwidth_when_it_expires():
    manager = BandwidthManager(100, asyncio.get_running_loop().time)
    async with manager.allocate("a") as first:
        await asyncio.sleep(100)
        async with manager.allocate("b"):
            await asyncio.sleep(bandwidth.EXPIRY_S - 50)
            assert manager.limit_mbit(first) == 0
            assert manager.get_status()["active"][0]["expires_in_s"] == 50
            await asyncio.sleep(100)
            assert manager.get_status()["active"] == []


@pytest.mark.parametrize(("running", "lowered_mbit"), [(bandwidth.TRANSFERS_MAX, 0), (1, 1)])
@threadless
async def test_a_transfer_waits_while_slots_or_bandwidth_are_used_up(running, lowered_mbit):
    manager = BandwidthManager(100)
    async with AsyncExitStack() as stack:
        for host in range(running):
            await stack.enter_async_context(manager.allocate(str(host)))
        manager.total_mbit = lowered_mbit
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(stack.enter_async_context(manager.allocate("late")), 1)
