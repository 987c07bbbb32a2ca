"""Byte planes: a lossless content encoding for files of floating-point weights (docs/design/exchange.md).

The bytes of a frame are grouped by their offset modulo four, like HDF5's shuffle filter. In a net that is rounded to
bfloat16 two of these planes are zero, the exponents compress well, and the mantissas are sent as they are.

A frame is HEADER and its four planes. A plane of length 0 is all zeros, one of its full length is uncompressed, and any
other is a zlib stream.
"""

import asyncio
import struct
import zlib
from collections.abc import AsyncIterator

import numpy as np

from ringrift_core.blob_digest import CHUNK_BYTES
from ringrift_core.errors import RingriftError

ENCODING = "ringrift-planes"  # in Accept-Encoding and Content-Encoding
PLANES = 4
HEADER = struct.Struct("<5I")  # the length of the decoded frame, then of each encoded plane
FRAME_BYTES_MAX = CHUNK_BYTES
PROBE_BYTES = 1024  # size of the sample that shows whether a plane is worth compressing
PROBE_SHARE_MAX = 0.9


class InvalidFrameError(RingriftError):
    """A node has sent an invalid frame."""


def encode_frame(content: bytes) -> bytes:
    """Encode 1 to FRAME_BYTES_MAX bytes. The frame is at most a HEADER longer."""
    values = np.frombuffer(content, np.uint8)
    planes = [_encode_plane(values[offset::PLANES].tobytes()) for offset in range(PLANES)]
    return b"".join((HEADER.pack(len(content), *map(len, planes)), *planes))


async def decode_frames(parts: AsyncIterator[bytes], bytes_max: int) -> AsyncIterator[bytes]:
    """Yield the content of each frame.

    Raises InvalidFrameError if one is invalid or all together exceed `bytes_max`.
    """
    buffer = bytearray()
    async for part in parts:
        buffer += part
        while len(buffer) >= HEADER.size:
            size, *lengths = HEADER.unpack_from(buffer)
            if not 0 < size <= min(bytes_max, FRAME_BYTES_MAX) or sum(lengths) > size:
                raise InvalidFrameError("it sent a frame with an invalid length")
            end = HEADER.size + sum(lengths)
            if len(buffer) < end:
                break
            yield await asyncio.to_thread(_decode_frame, bytes(buffer[HEADER.size : end]), size, lengths)
            del buffer[:end]
            bytes_max -= size
    if buffer:
        raise InvalidFrameError("its response ended in the middle of a frame")


def _encode_plane(plane: bytes) -> bytes:
    if plane == bytes(len(plane)):
        return b""
    probe = plane[:: max(1, len(plane) // PROBE_BYTES)]
    if len(_deflate(probe)) > PROBE_SHARE_MAX * len(probe):
        return plane
    return min(plane, _deflate(plane), key=len)


def _deflate(plane: bytes) -> bytes:
    compressor = zlib.compressobj(strategy=zlib.Z_HUFFMAN_ONLY)  # weights have no repetitions to search for
    return compressor.compress(plane) + compressor.flush()


def _decode_frame(body: bytes, size: int, lengths: list[int]) -> bytes:
    values = np.zeros(size, np.uint8)
    for offset, length in enumerate(lengths):
        plane = body[:length]
        body = body[length:]
        target = values[offset::PLANES]
        if length:
            target[:] = np.frombuffer(plane if length == len(target) else _inflate(plane, len(target)), np.uint8)
    return values.tobytes()


def _inflate(stream: bytes, size: int) -> bytes:
    try:
        plane = zlib.decompressobj().decompress(stream, size + 1)
    except zlib.error as error:
        raise InvalidFrameError(f"it sent a damaged frame ({error})") from error
    if len(plane) != size:
        raise InvalidFrameError("it sent a frame with an invalid length")
    return plane
