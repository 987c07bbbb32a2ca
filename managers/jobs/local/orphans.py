"""Finds and stops job processes left behind by earlier sessions of this node.

`job.json` is in the folder of a job from before its process starts until none of its processes is left, even if the
node is killed in between. It holds a mark, random for each start, which is also in the environment of all the job's
processes: so they are found even when the node was killed before it could record the process id. That id is trusted
only together with the process's start time and command line. Everything here blocks, so it runs in a thread.
"""

import logging
import os
import signal
from contextlib import suppress
from pathlib import Path

import psutil
from pydantic import BaseModel, ConfigDict, Field, ValidationError

from managers.jobs.local.process_group import iter_env_marked_processes, wait_for_exit
from managers.machine.hardware import read_boot_id
from managers.state.ports import LeftoverJob
from ringrift_core.errors import StorageError
from ringrift_core.storage import read_bounded, write_atomic

RECORD_FILE = "job.json"
SPEC_FILE = "spec.json"
RECORD_BYTES_MAX = 64 << 10
START_S = 2.0  # tolerance for a process's start time, which shifts when the clock is set
END_S = 10.0  # how long processes may take to vanish after SIGKILL
ROUNDS = 5  # how often to look again, since a job may start processes while others are being ended

log = logging.getLogger(__name__)


class JobPidRecord(BaseModel):
    """What `job.json` holds."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    version: int = Field(default=1, ge=1, le=1)
    name: str
    fence: int
    mark: str = Field(min_length=16)
    spec: str  # path of the job's spec, which is the last word of its command line
    boot_id: str  # empty where the system has none
    pid: int | None = Field(default=None, gt=1)  # None: written before the start
    started: float | None = None  # unix seconds, as the system counts them


def write_pid_record(folder: Path, record: JobPidRecord) -> None:
    """Write the record into the folder of a job. Raises StorageError if that is not possible."""
    write_atomic(folder / RECORD_FILE, record.model_dump_json().encode())


def remove_pid_record(folder: Path) -> None:
    """Remove the record, once no process of the job is left. One that cannot be removed does no harm."""
    with suppress(OSError):
        (folder / RECORD_FILE).unlink(missing_ok=True)


def add_pid_to_record(record: JobPidRecord, pid: int) -> JobPidRecord:
    """Add a process's id and start time to a record. The record stays unchanged if the process has ended."""
    try:
        return record.model_copy(update={"pid": pid, "started": psutil.Process(pid).create_time()})
    except psutil.Error:
        return record


def kill_orphaned_jobs(folders: list[Path], grace_s: float) -> list[LeftoverJob]:
    """End the processes of the jobs in these folders, by SIGTERM and after `grace_s` SIGKILL, and remove their records.

    Returns the jobs that still had processes. The record of one whose processes cannot be ended stays.
    """
    records = {folder: record for folder in folders if (record := _read_pid_record(folder)) is not None}

    # No process survives a reboot. If either boot id is unknown, look for the processes anyway.
    boot_id = read_boot_id()
    current_records = [record for record in records.values() if not boot_id or record.boot_id in {boot_id, ""}]
    signalled_pids = _terminate_processes(current_records, grace_s)
    survivors = _find_live_processes(current_records) if any(signalled_pids.values()) else {}

    leftovers = []
    for folder, record in records.items():
        pids = signalled_pids.get(record.mark, set())
        has_ended = not survivors.get(record.mark)
        if pids:
            leftovers.append(LeftoverJob(record.name, record.fence, tuple(sorted(pids)), has_ended))
        if has_ended:
            remove_pid_record(folder)
        else:
            log.error("job %s: processes %s cannot be stopped", record.name, sorted(pids))
    return leftovers


def _read_pid_record(folder: Path) -> JobPidRecord | None:
    path = folder / RECORD_FILE
    if not path.exists():
        return None
    try:
        record = JobPidRecord.model_validate_json(read_bounded(path, RECORD_BYTES_MAX))
    except StorageError, ValidationError:
        log.warning(
            "%s: this job record is damaged, so the job's leftover processes cannot be found; remove the file", path
        )
        return None
    if _is_copied_folder(folder, record):
        remove_pid_record(folder)
        return None
    return record


def _is_copied_folder(folder: Path, record: JobPidRecord) -> bool:
    """Return whether a job's folder is a copy, so that the recorded processes belong to the original.

    A folder that was moved is not a copy: the recorded path no longer exists, so the processes are its own.
    """
    try:
        return not Path(record.spec).parent.samefile(folder)
    except OSError:
        return False


def _terminate_processes(records: list[JobPidRecord], grace_s: float) -> dict[str, set[int]]:
    """Stop the processes of these records, and return the ids of all that were found, by mark."""
    pids_by_mark: dict[str, set[int]] = {record.mark: set() for record in records}
    signal_numbers = [signal.SIGTERM] + [signal.SIGKILL] * (ROUNDS - 1)
    for signal_number in signal_numbers if records else []:
        processes = _find_live_processes(records)
        if not processes:
            break
        for mark, marked in processes.items():
            pids_by_mark[mark] |= {process.pid for process in marked}
        targets = [process for marked in processes.values() for process in marked]
        _signal_groups(targets, signal_number)
        wait_for_exit(targets, grace_s if signal_number == signal.SIGTERM else END_S / ROUNDS)
    return pids_by_mark


def _find_live_processes(records: list[JobPidRecord]) -> dict[str, list[psutil.Process]]:
    marks = {record.mark for record in records}
    processes_by_mark: dict[str, list[psutil.Process]] = {}
    for process, mark in iter_env_marked_processes():
        if mark in marks:
            processes_by_mark.setdefault(mark, []).append(process)
    for record in records:
        recorded = _find_recorded_process(record)
        if recorded is not None and recorded not in processes_by_mark.get(record.mark, []):
            processes_by_mark.setdefault(record.mark, []).append(recorded)
    return processes_by_mark


def _find_recorded_process(record: JobPidRecord) -> psutil.Process | None:
    """Return the process with the recorded id, if it is still the same one."""
    if record.pid is None or record.started is None or record.pid == os.getpid():
        return None
    with suppress(psutil.Error, OSError):
        process = psutil.Process(record.pid)
        is_alive = process.status() != psutil.STATUS_ZOMBIE
        if is_alive and is_recorded_process(record, process.create_time(), process.cmdline()):
            return process
    return None


def is_recorded_process(record: JobPidRecord, started: float, command_line: list[str]) -> bool:
    """Return whether a process with the recorded id is the recorded one, by its start time and command line."""
    same_time = record.started is not None and abs(started - record.started) <= START_S
    return same_time and record.spec in command_line


def _signal_groups(processes: list[psutil.Process], number: int) -> None:
    """Signal the groups of these processes. A job leads its own groups, so no unrelated process is in them."""
    for process in processes:
        with suppress(psutil.Error, OSError):
            group = os.getpgid(process.pid)
            if process.is_running() and group != os.getpgrp():
                os.killpg(group, number)
