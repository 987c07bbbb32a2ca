"""What the decoders of log files and snapshots refuse."""

import pytest

from managers.log import log_format
from managers.log.log_format import (
    HEADER_BYTES,
    LOG_MAGIC,
    decode_log,
    decode_snapshot,
    encode_frame,
    encode_header,
    encode_snapshot,
)
from ringrift_core.errors import InvalidArgumentError, PreconditionError, StorageError

SALT = b"s" * 16
SNAPSHOT = encode_snapshot(SALT, 7, b"state")


def test_one_record_that_is_too_large_is_found_among_small_ones(monkeypatch):
    monkeypatch.setattr(log_format, "RECORD_BYTES_MAX", 4)
    with pytest.raises(InvalidArgumentError, match="a record of 5 bytes is too large"):
        encode_frame(SALT, HEADER_BYTES, 1, [b"a", b"12345", b"b"])


def test_a_state_is_saved_up_to_the_size_limit(monkeypatch):
    monkeypatch.setattr(log_format, "SNAPSHOT_BYTES_MAX", 4)
    assert decode_snapshot(encode_snapshot(SALT, 7, b"1234"), 7, "file") == b"1234"
    with pytest.raises(PreconditionError, match=r"too large to save \(5 bytes\)"):
        encode_snapshot(SALT, 7, b"12345")


def test_a_snapshot_that_is_cut_anywhere_is_damaged():
    for size in range(len(SNAPSHOT)):
        with pytest.raises(StorageError, match="file: damaged"):
            decode_snapshot(SNAPSHOT[:size], 7, "file")


def test_a_snapshot_with_any_byte_changed_is_damaged():
    for at in range(len(SNAPSHOT)):
        content = bytearray(SNAPSHOT)
        content[at] ^= 1
        with pytest.raises(StorageError, match="file: damaged"):
            decode_snapshot(bytes(content), 7, "file")


def test_a_renamed_snapshot_passes_neither_for_another_one_nor_for_a_log():
    with pytest.raises(StorageError, match="was written for record 7"):
        decode_snapshot(SNAPSHOT, 8, "file")
    with pytest.raises(StorageError, match="not a file of this log"):
        decode_log(SNAPSHOT, 7, "file")


def test_a_gap_in_the_record_numbers_is_an_error():
    content = encode_header(LOG_MAGIC, SALT, 1) + encode_frame(SALT, HEADER_BYTES, 1, [b"a", b"b"])
    content += encode_frame(SALT, len(content), 4, [b"d"])
    with pytest.raises(StorageError, match="record 3 is missing, found record 4"):
        decode_log(content, 1, "file")
