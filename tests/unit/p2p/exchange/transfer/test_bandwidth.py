"""Which files are fetched first when all want to be."""

import asyncio

import pytest

from managers.files.file_ref import FileKind
from p2p.exchange.transfer import bandwidth as module
from p2p.exchange.transfer.bandwidth import MBIT_MAX, TransferSlots, UploadSpeedMeter
from tests.support.system.virtual_time import run_virtual


def test_a_net_overtakes_the_shards_that_wait():
    async def run() -> list[str]:
        slots, order = TransferSlots(1), list[str]()

        async def fetch(name: str, kind: FileKind) -> None:
            async with slots.acquire(kind):
                order.append(name)
                await asyncio.sleep(0)

        async with asyncio.TaskGroup() as group:
            for name, kind in (("1", "shard"), ("2", "shard"), ("3", "match"), ("4", "net"), ("5", "net")):
                group.create_task(fetch(name, kind))
        async with asyncio.timeout(1), slots.acquire("shard"):  # the place is free again
            pass
        return order

    assert asyncio.run(run()) == ["1", "4", "5", "3", "2"]


def test_a_transfer_that_is_cancelled_leaves_its_place_to_the_next():
    async def run() -> None:
        slots = TransferSlots(1)

        async def fetch() -> None:
            async with slots.acquire("net"):
                pass

        async with slots.acquire("net"):
            tasks = [asyncio.create_task(fetch()) for _ in range(3)]
            await asyncio.sleep(0)
            tasks[0].cancel()
        tasks[1].cancel()  # in the same moment as it gets the place
        async with asyncio.timeout(1):
            await asyncio.gather(*tasks, return_exceptions=True)
        assert [it.cancelled() for it in tasks] == [True, True, False]

    asyncio.run(run())


def test_shards_give_way_to_a_net_but_never_stand_still():
    async def run() -> None:
        slots, time = TransferSlots(4), asyncio.get_running_loop().time

        async def waited(kind: FileKind) -> float:
            began = time()
            await slots.yield_to_urgent(kind)
            return time() - began

        async with slots.acquire("shard"):
            assert await waited("shard") == 0
            async with slots.acquire("net"):
                assert await waited("net") == 0
                assert await waited("shard") == module.YIELD_S
                late = asyncio.create_task(waited("shard"))
                await asyncio.sleep(module.YIELD_S / 5)
            assert await late == pytest.approx(module.YIELD_S / 5)
            assert await waited("shard") == 0

    run_virtual(run())


@pytest.mark.parametrize(("writing_s", "mbit_s"), [([4, 2, 8], 40), ([1000], 1), ([0], MBIT_MAX)])
def test_the_upload_speed_is_that_of_the_fastest_large_transfer(writing_s, mbit_s):
    meter = UploadSpeedMeter()
    meter.record_transfer(1000, 0)
    for seconds in writing_s:
        meter.record_transfer(10_000_000, seconds)
    assert meter.peak_mbit_s == mbit_s
