"""RotatingJobLog: writes a job's output and formatted reports to a log of bounded size; `read_log_page` reads it.

A failed write never stops the job. Everything here blocks on the disk, so it runs in a writer thread.
"""

import logging
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from managers.runtime.redaction import make_printable
from ringrift_core.errors import StorageError

PAGE_BYTES = 64 << 10
LINE_CHARS_MAX = 2000  # longer lines are cut when they are shown
FIRST_LINE_BYTES = 100  # enough to read an OFFSET_HEADER
OFFSET_HEADER = re.compile(rb"\[([0-9]{1,15}) bytes came before\]\n")  # first line of a file that follows a full one

log = logging.getLogger(__name__)


class RotatingJobLog:
    """`<name>.log` in a folder; when it is full it becomes `<name>.log.1`, in place of the one before."""

    def __init__(self, path: Path, bytes_max: int) -> None:
        """Create a log whose two files together hold at most `bytes_max`, give or take one write."""
        self._path = path
        self._part_bytes_max = bytes_max // 2
        self._lost_bytes = 0

    def write(self, content: bytes) -> None:
        """Append to the log. What cannot be written is dropped, with one warning for each gap."""
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open("ab") as file:
                earlier_bytes = 0 if file.tell() else self._rotated_bytes()
                if earlier_bytes:
                    file.write(b"[%d bytes came before]\n" % earlier_bytes)
                size = file.tell()
                if self._lost_bytes:
                    gap = f"[{self._lost_bytes} bytes of output are missing here: the log could not be written]\n"
                    file.write(gap.encode())
                file.write(content)
        except OSError as error:
            if not self._lost_bytes:
                log.warning("%s: %s; the job continues, but its log has a gap", self._path, error.strerror)
            self._lost_bytes += len(content)
            return

        self._lost_bytes = 0
        if size + len(content) >= self._part_bytes_max:
            with suppress(OSError):
                self._path.replace(_rotated_path(self._path))

    def _rotated_bytes(self) -> int:
        """Return the total size of all earlier files of this log, including those that were replaced."""
        with ExitStack() as stack:
            return max((segment.end for segment in _open_segments(self._path, stack)), default=0)


@dataclass(frozen=True, slots=True)
class LogPage:
    """Some lines of a log, and the position of the byte after them, counted from the beginning of the whole log."""

    lines: tuple[str, ...]
    next: int
    is_end: bool  # no more lines are available yet


def read_log_page(path: Path, first: int, *, is_over: bool) -> LogPage | None:
    """Read about PAGE_BYTES of lines from the byte offset `first`, or return None if there is no log.

    If that offset was rotated away or never written, the page begins at the oldest byte that is kept. An unfinished
    last line is left for the next page unless the job `is_over`. Raises StorageError if the log cannot be read.
    """
    try:
        with ExitStack() as stack:
            segments = list(_open_segments(path, stack))
            if not segments:
                return None
            latest = segments[-1]
            first = max(segments[0].begin, first if first <= latest.end else 0)
            first_segment = next((segment for segment in segments if first < segment.end), latest)
            first_segment.file.seek(first - first_segment.begin)
            content = first_segment.file.read(PAGE_BYTES)
    except OSError as error:
        raise StorageError(f"cannot be read ({error.strerror})", path=path) from error

    ends_file = first + len(content) >= first_segment.end
    is_whole = ends_file and (is_over or first_segment is not latest)
    whole_lines = content if is_whole else content[: content.rfind(b"\n") + 1]
    if not whole_lines and len(content) == PAGE_BYTES:  # a line that is longer than a page
        whole_lines = content
    return LogPage(_printable_lines(whole_lines), first + len(whole_lines), ends_file and first_segment is latest)


def read_log_tail(path: Path, bytes_max: int, line_chars_max: int = LINE_CHARS_MAX) -> LogPage | None:
    """Return the lines in the last bytes of a log, or None without a log. Raises StorageError if it cannot be read."""
    content = b""
    try:
        with ExitStack() as stack:
            segments = list(_open_segments(path, stack))
            for segment in reversed(segments):
                size = min(segment.end - segment.begin, bytes_max + 1 - len(content))
                segment.file.seek(segment.end - segment.begin - size)
                content = segment.file.read(size) + content
    except OSError as error:
        raise StorageError(f"cannot be read ({error.strerror})", path=path) from error

    if len(content) > bytes_max:  # the first line is incomplete, and half a secret would not be masked
        content = content.partition(b"\n")[2] or content[-line_chars_max:].partition(b" ")[2]
    return LogPage(_printable_lines(content, line_chars_max), segments[-1].end, is_end=True) if segments else None


def prune_old_logs(folder: Path, logs_max: int) -> None:
    """Remove the oldest logs until `logs_max` files are left."""
    with suppress(OSError):
        dated = sorted(_with_mtimes(folder.glob("*.log*")), reverse=True)
        for _, path in dated[logs_max:]:
            path.unlink(missing_ok=True)


def _rotated_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.1")


@dataclass(frozen=True, slots=True)
class _LogSegment:
    """An open file of a log, and its range in the whole log in bytes."""

    file: BinaryIO
    begin: int
    end: int


def _open_segments(path: Path, stack: ExitStack) -> Iterator[_LogSegment]:
    """Yield the files of a log, the older one first. They stay open, because a full one is renamed at any time."""
    begin = 0
    for segment_path in (_rotated_path(path), path):
        with suppress(FileNotFoundError):
            file = stack.enter_context(segment_path.open("rb"))
            begin = _parse_start_offset(file.readline(FIRST_LINE_BYTES)) or begin
            end = begin + os.fstat(file.fileno()).st_size
            yield _LogSegment(file, begin, end)
            begin = end


def _parse_start_offset(first_line: bytes) -> int:
    match = OFFSET_HEADER.fullmatch(first_line)
    return 0 if match is None else int(match[1])


def _printable_lines(content: bytes, chars_max: int = LINE_CHARS_MAX) -> tuple[str, ...]:
    """Decode log lines, and remove the control characters, which could affect a terminal."""
    raw = (line for line in content.split(b"\n") if not OFFSET_HEADER.fullmatch(line + b"\n"))
    lines = [line.decode(errors="replace").rstrip("\r").expandtabs(4)[:chars_max] for line in raw]
    if content.endswith(b"\n") or not content:
        lines = lines[:-1]
    return tuple(map(make_printable, lines))


def _with_mtimes(paths: Iterable[Path]) -> Iterable[tuple[float, Path]]:
    for path in paths:
        with suppress(OSError):
            yield path.lstat().st_mtime, path
