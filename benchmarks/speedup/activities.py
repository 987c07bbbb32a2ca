"""Finds out what each process of a node is working on."""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import psutil

from managers.jobs.local.orphans import RECORD_FILE
from managers.machine.node_folder import NodeFolder

ACTIVITIES = ("daemon", "selfplay", "training", "gauntlet", "rating", "canary", "audit", "other")
ACTIVITY_BY_JOB_KIND = {"part": "gauntlet", "evidence": "audit", "trial": "other"}  # other kinds keep their names
ACTIVITY_BY_MODULE = {"p2p": "daemon", "p2p.consensus": "daemon", "ringrift_core.audit.reader": "audit"}


class ActivityClassifier:
    """Sums the CPU time of one node's processes by activity."""

    def __init__(self, data_dir: Path) -> None:
        self._jobs_folder = NodeFolder(data_dir).jobs
        self._activities: dict[int, str] = {}  # by process, as of the previous call

    def sum_by_activity(self, used_s: Mapping[int, float]) -> dict[str, float]:
        """Sum CPU times that are given by process. A process that has just ended keeps its last activity."""
        job_activities = dict(self._read_jobs())
        self._activities = {pid: self._classify(pid, job_activities) for pid in used_s}
        totals_s = dict.fromkeys(ACTIVITIES, 0.0)
        for pid, cpu_s in used_s.items():
            totals_s[self._activities[pid]] += cpu_s
        return totals_s

    def _read_jobs(self) -> Iterator[tuple[int, str]]:
        for path in self._jobs_folder.glob(f"*/{RECORD_FILE}"):
            with suppress(FileNotFoundError):
                job = json.loads(path.read_bytes())
                kind = json.loads(Path(job["spec"]).read_bytes())["kind"]
                yield job["pid"], ACTIVITY_BY_JOB_KIND.get(kind, kind)

    def _classify(self, pid: int, job_activities: Mapping[int, str]) -> str:
        with suppress(psutil.NoSuchProcess):
            process = psutil.Process(pid)
            if activity := job_activities.get(pid) or job_activities.get(process.ppid()):
                return activity
            for argument in process.cmdline():
                if argument in ACTIVITY_BY_MODULE:
                    return ACTIVITY_BY_MODULE[argument]
        return self._activities.get(pid, "other")
