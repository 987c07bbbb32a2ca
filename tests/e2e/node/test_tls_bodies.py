"""Bodies over TLS arrive as they were sent; a short form of tests/soak/tls_bodies.py."""

import asyncio

from tests.soak.tls_bodies import harmed


def test_bodies_of_all_sizes_arrive_unharmed_from_every_client():
    found = asyncio.run(harmed(24))
    assert {"urllib", "aiohttp"} <= found.keys()
    assert found.total() == 0, found
