"""Writes `logs/coordination.log`: what the control process did, one line per event, for grep.

    2026-01-31T12:00:00.000Z logger=p2p.node.http_server job_failed job=gauntlet-1: no memory level=error

Time, logger, text, fields (`extra={"fields": {...}}`), level: it comes last, so that `gauntlet.*error` finds what went
wrong with a gauntlet. Each record becomes one line of printable characters, whatever it contains. A separate thread
writes, so that logging never waits for the disk. Lines that do not fit into the queue or on the disk are lost; the next
line says how many. The file is bounded: a full one becomes `coordination.log.1`, and so on.
"""

import logging
import queue
import re
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from copy import copy
from datetime import UTC, datetime
from logging.handlers import QueueHandler, QueueListener, RotatingFileHandler
from os import fstat
from os.path import samestat
from pathlib import Path

from managers.machine.node_folder import NODE_LOG
from managers.runtime.redaction import MASK, compile_secrets_pattern
from ringrift_core.errors import StorageError
from ringrift_core.storage import make_writable_folder

NAME = NODE_LOG
BYTES_MAX = 5 << 20  # the size at which the file is rotated
FILES_MAX = 4  # older files that are kept
WAITING_MAX = 10_000  # the queue holds at most this many lines
END_S = 5.0  # how long to wait for the last lines to be written
LINE_CHARS_MAX = 8_000  # the limit on a text with its traceback, and separately on all its fields
PLAIN = re.compile(r"[^\s=\"]+")  # a value that needs no quotes
NOISY = ("asyncio", "aiohttp", "asyncssh")  # only their warnings and errors matter here


@contextmanager
def log_to_folder(folder: Path, *, debug: bool, secrets: Iterable[str] = ()) -> Iterator[None]:
    """Write everything that is logged to the file in `folder` until the block ends.

    `secrets` are values such as tokens, which no line shows. Raise StorageError if the file cannot be written.
    """
    make_writable_folder(folder)
    records: queue.Queue[logging.LogRecord] = queue.Queue(WAITING_MAX)
    handler = BoundedQueueHandler(records)
    try:
        file = RotatingLogHandler(folder / NAME)
    except OSError as error:
        raise StorageError(
            f"cannot be written ({error.strerror}); move it aside so that a new log can be created", path=folder / NAME
        ) from error
    file.setFormatter(LineFormatter())
    handler.secrets.add(secrets)
    file.addFilter(handler.secrets)
    listener = QueueListener(records, file)

    root = logging.getLogger()
    level = logging.DEBUG if debug else logging.INFO
    previous_level = root.level
    root.setLevel(level)
    for name in NOISY:
        logging.getLogger(name).setLevel(logging.WARNING)
    root.addHandler(handler)
    listener.start()
    try:
        yield
    finally:
        root.removeHandler(handler)
        root.setLevel(previous_level)
        # Stop the writer from another thread, so that a hanging disk cannot block the exit.
        handler.drop_one_if_full()
        stop_thread = threading.Thread(target=listener.stop, daemon=True, name="end of the log")
        stop_thread.start()
        stop_thread.join(END_S)
        if not stop_thread.is_alive():
            file.close()


def add_log_secrets(secrets: Iterable[str]) -> None:
    """Keep more values out of the log that `log_to_folder` is writing, such as renewed tokens."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, BoundedQueueHandler):
            handler.secrets.add(secrets)


class LineFormatter(logging.Formatter):
    """Formats time, logger, text, fields and level as one line."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record, traceback included, as one line."""
        at = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        text = record.getMessage()
        if record.exc_text:
            text = f"{text}\n{record.exc_text}"
        extra = get_extra_fields(record).items()
        fields = "".join(f" {escape_unprintable(name)}={format_field_value(value)}" for name, value in extra)
        line = f"{escape_unprintable(text)[:LINE_CHARS_MAX]}{fields[:LINE_CHARS_MAX]}"
        return f"{at} logger={escape_unprintable(record.name)} {line} level={record.levelname.lower()}"


class SecretsFilter(logging.Filter):
    """Replaces secrets in text, fields and traceback by `***`; drops no record.

    Also finds secrets as repr and URLs write them. Expects records without arguments, from `BoundedQueueHandler`.
    """

    def __init__(self, secrets: Iterable[str]) -> None:
        super().__init__()
        self._secrets: set[str] = set()
        self.add(secrets)

    def add(self, secrets: Iterable[str]) -> None:
        """Hide these secrets too."""
        self._secrets.update(secrets)
        self._pattern = compile_secrets_pattern(self._secrets)

    def filter(self, record: logging.LogRecord) -> bool:
        """Replace the secrets in a record, and let it pass."""
        if self._pattern is not None:
            record.msg = self._redact(record.getMessage())
            record.args = None
            record.exc_text = self._redact(record.exc_text) if record.exc_text else None
            if fields := get_extra_fields(record):
                record.fields = {name: self._redact(str(value)) for name, value in fields.items()}
        return True

    def _redact(self, text: str) -> str:
        return text if self._pattern is None else self._pattern.sub(MASK, text)


class BoundedQueueHandler(QueueHandler):
    """Puts records into the queue; when some did not fit, the next one that does says how many."""

    def __init__(self, waiting: "queue.Queue[logging.LogRecord]") -> None:
        super().__init__(waiting)
        self._waiting = waiting
        self.secrets = SecretsFilter(())  # applied by the writing thread
        self.lost = 0

    def prepare(self, record: logging.LogRecord) -> logging.LogRecord:
        """Copy a record for the writing thread: its text with the arguments filled in, its traceback as text."""
        record_copy = copy(record)
        if record.exc_info and not record.exc_text:
            record_copy.exc_text = logging.Formatter().formatException(record.exc_info)
        record_copy.msg = record.getMessage()
        record_copy.args = None
        record_copy.exc_info = None
        record_copy.fields = {name: str(value) for name, value in get_extra_fields(record).items()}
        return record_copy

    def enqueue(self, record: logging.LogRecord) -> None:
        """Queue a record, or count it as lost if the queue is full; never waits."""
        if self.lost:
            record.msg = f"{record.msg} [{self.lost} lines before this one were lost]"
        try:
            self._waiting.put_nowait(record)
        except queue.Full:
            self.lost += 1
        else:
            self.lost = 0

    def drop_one_if_full(self) -> None:
        """Drop one record if the queue is full (the disk may hang): the listener's stop signal needs a place."""
        if self._waiting.full():
            self._waiting.get_nowait()


class RotatingLogHandler(RotatingFileHandler):
    """Writes lines to the file; when some could not be written, the next one that can says how many."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, maxBytes=BYTES_MAX, backupCount=FILES_MAX, encoding="utf-8", errors="backslashreplace")
        self.lost = 0

    def handleError(self, _record: logging.LogRecord) -> None:  # noqa: N802 - the library's name
        """Count a line that could not be written."""
        self.lost += 1

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record as one line."""
        lost = self.lost
        if lost:
            record.msg = f"{record.msg} [{lost} lines before this one could not be written]"
        try:
            self._reopen_if_rotated()
        except OSError, ValueError:
            self.handleError(record)
            return
        super().emit(record)
        if self.lost == lost:
            self.lost = 0

    def _reopen_if_rotated(self) -> None:
        """Open the file again if another program, such as logrotate, has renamed or removed it."""
        path = Path(self.baseFilename)
        if self.stream is not None and not (path.exists() and samestat(path.stat(), fstat(self.stream.fileno()))):
            renamed = self.stream
            self.stream = self._open()
            renamed.close()


def get_extra_fields(record: logging.LogRecord) -> Mapping[str, object]:
    """Return the fields that were logged as `extra={"fields": {...}}`, if any."""
    fields = getattr(record, "fields", None)
    return fields if isinstance(fields, Mapping) else {}


def format_field_value(value: object) -> str:
    """Format the value of a field; it is quoted if it is empty or contains blanks, quotes or `=`."""
    text = escape_unprintable(str(value))
    return text if PLAIN.fullmatch(text) else '"' + text.replace('"', '\\"') + '"'


def escape_unprintable(text: str) -> str:
    """Escape characters that are not printable, so that a text can neither start a new line nor move the cursor."""
    text = text.replace("\\", "\\\\")
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode("ascii") for char in text)
