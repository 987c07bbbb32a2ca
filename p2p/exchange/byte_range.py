"""Parses the Range header (RFC 9110, 14.2) for one range of bytes. Pure."""

import re

HEADER_CHARS_MAX = 100
RANGE = re.compile(r"bytes=[ \t]*(\d{0,18})-(\d{0,18})[ \t]*", re.ASCII)


class UnsatisfiableRangeError(ValueError):  # noqa: N818 - the RFC's word
    """The range lies outside the file."""


def parse_range_header(header: str | None, size: int) -> range | None:
    """Return the requested bytes, at least one, or None for the whole file; Unsatisfiable when it has none of them.

    An invalid header, and one with several ranges, are ignored, as the RFC allows.
    """
    found = None if header is None or len(header) > HEADER_CHARS_MAX else RANGE.fullmatch(header)
    if found is None or not (found[1] or found[2]):
        return None
    first, last = found[1], found[2]
    if not first:  # the last bytes, as many as `last` says
        if int(last) == 0 or size == 0:
            raise UnsatisfiableRangeError
        return range(max(0, size - int(last)), size)
    if last and int(last) < int(first):
        return None
    if int(first) >= size:
        raise UnsatisfiableRangeError
    return range(int(first), min(int(last) + 1, size) if last else size)
