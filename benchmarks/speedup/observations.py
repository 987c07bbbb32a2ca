"""Adds what a cluster reports to the record of its run. Pure.

The replicated state is read as plain JSON, because the nodes may run a checkout with other fields than ours.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from benchmarks.speedup.records import GAME, JobAttempt, Progress, RunRecord, SeenCondition, TrainedNet

Json = Mapping[str, Any]


def all_jobs(state: Json) -> dict[str, Json]:
    """Return the finished and the active jobs by id."""
    return {**state["jobs"]["finished"], **state["jobs"]["active"]}


def record_state(record: RunRecord, state: Json) -> None:
    """Record the jobs, nets and totals of a state that was read at `record.elapsed_s`."""
    jobs = all_jobs(state)
    _record_jobs(record, jobs)
    if learner := state["learners"].get(GAME):
        _record_nets(record, learner, jobs)
        _record_progress(record, learner)


def record_conditions(record: RunRecord, status: Json) -> None:
    """Record the conditions in the leader's status."""
    for condition in status["conditions"]:
        if condition["type"] == "SettingsConflict" and "paused_games" in condition["message"]:
            continue  # the benchmark causes this by starting the nodes with the game paused
        name = " ".join(filter(None, (condition[key] for key in ("severity", "type", "reason", "node"))))
        first_s = record.conditions[name].first_s if name in record.conditions else record.elapsed_s
        record.conditions[name] = SeenCondition(first_s, record.elapsed_s, condition["message"])


def _record_jobs(record: RunRecord, jobs: Mapping[str, Json]) -> None:
    started_jobs = {f"{job['id']}/{job['fence']}": job for job in jobs.values() if job["started_at"] and job["node"]}
    for name, job in started_jobs.items():
        record.jobs[name] = JobAttempt(
            kind=job["task"]["kind"],
            node=job["node"],
            cores=job["cores"],
            queued_s=record.to_cluster_s(job["queued_at"]),
            started_s=record.to_cluster_s(job["started_at"]),
            ended_s=None if job["ended_at"] is None else record.to_cluster_s(job["ended_at"]),
            status=job["status"],
            reason=job["reason"],
        )

    # The state forgets an attempt when its job returns to the queue.
    for name, attempt in record.jobs.items():
        if attempt.ended_s is None and name not in started_jobs:
            attempt.ended_s = record.elapsed_s
            attempt.status = "requeued"


def _record_nets(record: RunRecord, learner: Json, jobs: Mapping[str, Json]) -> None:
    selfplay_sims = [job["task"]["sims"] for job in jobs.values() if job["task"]["kind"] == "selfplay"]
    for sha256, net in learner["nets"].items():
        if sha256 in record.nets or net["job"] is None:
            continue
        training = jobs[net["job"]]
        record.nets[sha256] = TrainedNet(
            sha256=sha256,
            trained_s=record.to_cluster_s(net["at"]),
            size=net.get("arch", "nano"),  # the state omits this default
            steps=training["outcome"]["steps"],
            batch=training["task"]["batch"],
            samples_made=training["task"]["rows_made"],
            samples_trained=net["samples_total"],
            sims=selfplay_sims[-1],
        )

    current_net = record.nets.get(learner["current"])
    if current_net is not None and current_net.current_s is None:
        current_net.current_s = record.elapsed_s
    for reign in learner["reigns"]:
        champion = record.nets.get(reign["sha256"])
        if champion is not None and champion.champion_s is None:
            champion.champion_s = record.to_cluster_s(reign["at"])


def _record_progress(record: RunRecord, learner: Json) -> None:
    """Append the totals if they have changed, so that each count is paired with the CPU time that it took."""
    samples_made = sum(count["rows"] for count in learner["data"].values())
    evaluations = sum(count["evaluations"] for count in learner["data"].values())
    samples_trained = sum(net.steps * net.batch for net in record.nets.values())
    if record.progress:
        latest = record.progress[-1]
        if (latest.samples_made, latest.samples_trained) == (samples_made, samples_trained):
            return

    cpu_s: dict[str, float] = defaultdict(float)
    for node_cpu_s in record.cpu_s.values():
        for activity, used_s in node_cpu_s.items():
            cpu_s[activity] += used_s
    record.progress.append(Progress(record.elapsed_s, samples_made, evaluations, samples_trained, dict(cpu_s)))
