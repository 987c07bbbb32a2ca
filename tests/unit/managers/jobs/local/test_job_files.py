"""The log of a job, and the record that leads to its process."""

import logging
import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from managers.jobs.job_log import (
    LINE_CHARS_MAX,
    PAGE_BYTES,
    LogPage,
    RotatingJobLog,
    prune_old_logs,
    read_log_page,
    read_log_tail,
)
from managers.jobs.local.orphans import (
    RECORD_FILE,
    JobPidRecord,
    is_recorded_process,
    kill_orphaned_jobs,
    write_pid_record,
)
from managers.machine.hardware import read_boot_id
from ringrift_core.errors import StorageError


def followed(path: Path, at: int = 0, *, is_over: bool = False) -> tuple[list[str], int]:
    """All lines from a byte on, page by page, and where they end."""
    lines = list[str]()
    while (page := read_log_page(path, at, is_over=is_over)) is not None:
        assert page.next > at or page.is_end
        lines += page.lines
        at = page.next
        if page.is_end:
            break
    return lines, at


def test_a_log_keeps_its_newest_part_and_stays_within_its_bound(tmp_path: Path):
    path = tmp_path / "logs" / "j.log"
    job_log = RotatingJobLog(path, 2000)
    for number in range(1000):
        job_log.write(b"%06d\n" % number)
    size = sum(part.stat().st_size for part in path.parent.iterdir())
    assert size <= 2000 + 7
    lines, _ = followed(path)
    assert lines[-150:] == [f"{number:06d}" for number in range(850, 1000)]


def test_whoever_follows_a_log_gets_every_line_once_although_full_files_are_replaced(tmp_path: Path):
    path, at, found = tmp_path / "j.log", 0, list[str]()
    job_log = RotatingJobLog(path, 700)
    for number in range(200):
        job_log.write(b"%06d\n" % number)
        if number % 40 == 0:
            lines, at = followed(path, at)
            found += lines
    assert found + followed(path, at)[0] == [f"{number:06d}" for number in range(200)]


def test_a_log_of_an_older_version_does_not_say_what_came_before(tmp_path: Path):
    (tmp_path / "j.log.1").write_text("one\ntwo\n")
    (tmp_path / "j.log").write_text("three\nfour\n")
    assert followed(tmp_path / "j.log") == (["one", "two", "three", "four"], 19)
    assert followed(tmp_path / "j.log", 14) == (["four"], 19)


def test_what_a_log_cannot_give_begins_with_what_it_has(tmp_path: Path):
    path = tmp_path / "j.log"
    assert read_log_page(path, 0, is_over=False) is None
    path.write_bytes(b"a\x1b[2Jb\tc\r\nhalf")
    assert read_log_page(path, 10**9, is_over=False) == LogPage(("a?[2Jb  c",), 10, is_end=True)
    assert read_log_page(path, 10, is_over=False) == LogPage((), 10, is_end=True)
    assert read_log_page(path, 10, is_over=True) == LogPage(("half",), 14, is_end=True)


def test_a_line_without_end_is_cut_and_does_not_stop_the_reader(tmp_path: Path):
    (tmp_path / "j.log").write_bytes(b"x" * (2 * PAGE_BYTES) + b"\nlast\n")
    lines, _ = followed(tmp_path / "j.log")
    assert [len(line) for line in lines] == [LINE_CHARS_MAX, LINE_CHARS_MAX, 0, 4]


def test_a_log_that_cannot_be_written_is_said_once_and_its_gap_when_it_can_again(tmp_path: Path, caplog):
    path = tmp_path / "logs" / "j.log"
    path.parent.write_text("a file stands here")
    job_log = RotatingJobLog(path, 2000)
    with caplog.at_level(logging.WARNING):
        for _ in range(3):
            job_log.write(b"12345")
        path.parent.unlink()
        job_log.write(b"67890")
    assert len(caplog.records) == 1
    assert path.read_bytes() == b"[15 bytes of output are missing here: the log could not be written]\n67890"


def test_the_oldest_logs_are_removed(tmp_path: Path):
    for number in range(6):
        path = tmp_path / f"{number}.log"
        path.touch()
        os.utime(path, (number, number))
    (tmp_path / "other.txt").touch()
    prune_old_logs(tmp_path, 2)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["4.log", "5.log", "other.txt"]
    prune_old_logs(tmp_path / "nowhere", 2)


def record(**changes: object) -> JobPidRecord:
    fields = {"name": "j1", "fence": 3, "mark": "m" * 32, "spec": "/x/spec.json", "boot_id": read_boot_id()}
    return JobPidRecord.model_validate(fields | changes)


def test_a_process_is_the_recorded_one_by_its_start_and_its_command_line():
    written = record(pid=100, started=1000.0)
    assert is_recorded_process(written, 1000.5, ["python", "/x/spec.json"])
    assert not is_recorded_process(written, 1010.0, ["python", "/x/spec.json"])
    assert not is_recorded_process(written, 1000.5, ["python", "/y/spec.json"])
    assert not is_recorded_process(record(pid=100), 1000.5, ["python", "/x/spec.json"])


@pytest.mark.parametrize("content", [b"", b"{}", b"[1", b"\xff" * 100, b"x" * 100_000])
def test_a_damaged_record_is_passed_over(tmp_path: Path, content: bytes, caplog):
    (tmp_path / RECORD_FILE).write_bytes(content)
    assert kill_orphaned_jobs([tmp_path], 0.0) == []
    assert "damaged" in caplog.text


def bystander(spec: Path = Path("/x/spec.json")) -> subprocess.Popen[bytes]:
    program = [sys.executable, "-I", "-S", "-c", "import time; time.sleep(60)", str(spec)]
    return subprocess.Popen(program, start_new_session=True)


@pytest.mark.parametrize(
    "changes",
    [
        {"started": 1.0},  # the number was given to another process
        {"spec": "/y/spec.json"},
        {"boot_id": "of an earlier boot"},
        {"pid": os.getpid()},
    ],
)
def test_a_process_that_is_not_ours_is_never_touched(tmp_path: Path, changes):
    with bystander() as process:
        started = psutil.Process(process.pid).create_time()
        write_pid_record(tmp_path, record(**({"pid": process.pid, "started": started} | changes)))
        assert kill_orphaned_jobs([tmp_path], 0.0) == []
        assert process.poll() is None
        process.kill()
    assert not (tmp_path / RECORD_FILE).exists()


def test_a_recorded_process_is_found_even_without_its_mark(tmp_path: Path):
    with bystander() as process:
        started = psutil.Process(process.pid).create_time()
        write_pid_record(tmp_path, record(pid=process.pid, started=started))
        (leftover,) = kill_orphaned_jobs([tmp_path], 5.0)
    assert (leftover.name, leftover.fence, leftover.pids, leftover.ended) == ("j1", 3, (process.pid,), True)


def test_the_record_in_a_copy_of_a_folder_leads_to_nobody(tmp_path: Path):
    original, copied = tmp_path / "original", tmp_path / "copied"
    original.mkdir()
    copied.mkdir()
    spec = original / "spec.json"
    with bystander(spec) as process:
        started = psutil.Process(process.pid).create_time()
        write_pid_record(copied, record(pid=process.pid, started=started, spec=str(spec)))
        assert kill_orphaned_jobs([copied], 0.0) == []
        assert process.poll() is None
        assert not (copied / RECORD_FILE).exists()
        write_pid_record(original, record(pid=process.pid, started=started, spec=str(spec)))
        assert [leftover.pids for leftover in kill_orphaned_jobs([original], 5.0)] == [(process.pid,)]


@pytest.mark.parametrize(
    ("bytes_max", "lines"),
    [(99, ("one", "two", "token=abc end")), (18, ("two", "token=abc end")), (17, ("token=abc end",)), (6, ("end",))],
)
def test_a_tail_spans_both_files_and_never_begins_inside_a_word(tmp_path, bytes_max, lines):
    (tmp_path / "j.log.1").write_text("[100 bytes came before]\none\ntwo\n")
    (tmp_path / "j.log").write_text("token=abc end\n")
    assert read_log_tail(tmp_path / "j.log", bytes_max) == LogPage(lines, 146, is_end=True)


def test_an_unreadable_log_is_an_error(tmp_path):
    with pytest.raises(StorageError, match="cannot be read"):
        read_log_tail(tmp_path, 100)
    with pytest.raises(StorageError, match="cannot be read"):
        read_log_page(tmp_path, 0, is_over=True)


def test_a_page_ends_inside_a_line_only_where_its_file_is_complete(tmp_path):
    path = tmp_path / "j.log"
    (tmp_path / "j.log.1").write_text("half")
    path.write_text("one\n" + "x" * PAGE_BYTES)
    assert read_log_page(path, 0, is_over=False) == LogPage(("half",), 4, is_end=False)
    assert read_log_page(path, 4, is_over=True) == LogPage(("one",), 8, is_end=False)
