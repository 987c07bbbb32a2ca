"""A non-voter refuses responses that are malformed or too large."""

import zlib

import msgspec
import pytest

from p2p.consensus.nonvoter import codec
from p2p.consensus.nonvoter.codec import (
    COMPRESSED,
    RECORDS,
    SNAPSHOT,
    STATE_BYTES_MAX,
    RecordBatch,
    compress_response,
    decode_response,
    encode_response,
)

BATCH = RecordBatch(1, (bytes(50), bytes(50)))
DEFLATED = zlib.compress(encode_response(BATCH))
INVALID = [
    ([RECORDS, -1, []], "expected a number"),
    ([RECORDS, 1.0, []], "expected a number"),
    ([RECORDS, 1, ["text"]], "expected bytes"),
    ([SNAPSHOT, 1, []], "neither"),
    ([SNAPSHOT, 1, 4, 2, b"abc"], "past its end"),
    ([SNAPSHOT, 1, STATE_BYTES_MAX + 1, 0, b"abc"], "too large"),
    ([COMPRESSED, b"garbage"], "cannot be decompressed"),
    ([COMPRESSED, DEFLATED[:-1]], "incomplete"),
]


def test_a_malformed_response_is_refused():
    for fields, reason in INVALID:
        with pytest.raises(ValueError, match=reason):
            decode_response(msgspec.msgpack.encode(fields))
    with pytest.raises(ValueError, match="nested too deeply"):
        decode_response(b"\x91" * 1_000_000)


@pytest.mark.parametrize("limit", ["RESPONSE_BYTES_MAX", "RECORDS_MAX", "RECORD_BYTES_MAX"])
def test_a_response_beyond_a_limit_is_refused(monkeypatch, limit):
    monkeypatch.setattr(codec, limit, 1)
    with pytest.raises(ValueError, match=r"response|size limit"):
        decode_response(encode_response(BATCH))


def test_a_repetitive_response_is_compressed_without_loss():
    compressed = compress_response(encode_response(BATCH))
    assert len(compressed) < 50
    assert decode_response(compressed) == BATCH
