"""Clients that ask the same at about the same time."""

import asyncio

import pytest

from p2p.api.single_flight import SingleFlightCache
from tests.support.system.virtual_time import run_virtual


def test_who_asks_the_same_within_a_moment_gets_the_same_answer():
    made: list[str] = []

    async def main() -> None:
        shared = SingleFlightCache[int](1.0)

        async def ask(question: str, at: float) -> int:
            async def make() -> int:
                made.append(question)
                number = len(made)
                await asyncio.sleep(2.0)
                return number

            await asyncio.sleep(at)
            return await shared.get_or_compute(question, make)

        answers = await asyncio.gather(ask("a", 0), ask("a", 1.5), ask("a", 2.9), ask("b", 2.9), ask("a", 3.1))
        assert answers == [1, 1, 1, 2, 3]

    run_virtual(main())
    assert made == ["a", "b", "a"]


def test_a_client_that_goes_takes_no_answer_from_the_others():
    async def main() -> None:
        shared = SingleFlightCache[int](1.0)

        async def make() -> int:
            await asyncio.sleep(1.0)
            return 7

        first, second = (asyncio.create_task(shared.get_or_compute("a", make)) for _ in range(2))
        await asyncio.sleep(0.5)
        first.cancel()
        assert await second == 7

    run_virtual(main())


def test_an_error_is_shared_and_forgotten():
    made: list[int] = []

    async def make() -> int:
        made.append(1)
        raise ValueError("no")

    async def main() -> None:
        shared = SingleFlightCache[int](1.0)
        for _ in range(2):
            with pytest.raises(ValueError, match="no"):
                await shared.get_or_compute("a", make)
        await asyncio.sleep(1.1)
        with pytest.raises(ValueError, match="no"):
            await shared.get_or_compute("a", make)

    run_virtual(main())
    assert len(made) == 2
