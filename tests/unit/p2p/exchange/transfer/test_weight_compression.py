"""Any bytes survive the encoding, and invalid frames are rejected."""

import asyncio
import random
import zlib

import pytest

from p2p.exchange.transfer.weight_compression import HEADER, InvalidFrameError, decode_frames, encode_frame

BOMB = zlib.compress(bytes(100_000))


def decode(encoded: bytes, bytes_max: int) -> bytes:
    async def parts():
        for first in range(0, len(encoded), 13):
            yield encoded[first : first + 13]

    async def collect():
        return b"".join([frame async for frame in decode_frames(parts(), bytes_max)])

    return asyncio.run(collect())


@pytest.mark.parametrize("size", [1, 3, 4, 5, 4999])
@pytest.mark.parametrize("symbols", [1, 3, 256])
def test_frames_decode_to_their_content(size, symbols):
    content = bytes(random.Random(size).choices(range(symbols), k=size))
    assert decode(2 * encode_frame(content), 2 * size) == 2 * content


@pytest.mark.parametrize(
    "encoded",
    [
        HEADER.pack(0, 0, 0, 0, 0),
        2 * HEADER.pack(600, 0, 0, 0, 0),
        HEADER.pack(8, 1 << 31, 0, 0, 0),
        HEADER.pack(100, 3, 0, 0, 0) + b"bad",
        HEADER.pack(1000, len(BOMB), 0, 0, 0) + BOMB,
        encode_frame(b"truncated")[:-1],
    ],
)
def test_invalid_frames_are_rejected(encoded):
    with pytest.raises(InvalidFrameError):
        decode(encoded, 1000)


def test_planes_with_few_different_bytes_shrink():
    assert len(encode_frame(b"abc" * 4000)) < 4000
