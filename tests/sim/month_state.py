"""What the replicated state costs after a month of many machines, when all its tables are full.

`python -m tests.sim.month_state MACHINES` prints a JSON line; times are CPU milliseconds, the best of three.
"""

import argparse
import json
from collections.abc import Callable
from time import process_time

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import encode_status
from managers.state.cluster_state import ClientLastResult, ClusterState, CommandResult
from managers.state.commands import Cancel, CommandEnvelope, encode
from managers.state.records.jobs import FINISHED_MAX, Job, JobStatus, JobTable
from managers.state.records.learners import NETS_MAX, Learner, NetRecord, NetStatus, Reign, SelfplayCount
from managers.state.records.members import Member
from managers.state.reducers.apply_command import CLIENTS_MAX
from managers.state.state_machine import StateMachine
from tests.support.builders.cluster_state import GAME, digest, selfplay
from tests.support.builders.settings import build_settings

NOW = 1.79e9
CORES = 16
JOB_S = 2400.0  # of selfplay whose net has changed meanwhile


def month_state(machines: int, now: float = NOW) -> ClusterState:
    """One job plays on each machine."""
    names, current = [f"gpu-{number:04d}" for number in range(machines)], digest(NETS_MAX)

    def job(number: int, ended_at: float | None) -> tuple[str, Job]:
        name, began = f"selfplay-{GAME}-{10**7 + number}", now - 60 if ended_at is None else ended_at - JOB_S
        return name, Job(
            id=name, task=selfplay(model=current), priority=50, cores=1, gpus=1, attempts_max=3, fence=number,
            session=1,
            status=JobStatus.RUNNING if ended_at is None else JobStatus.CANCELLED, node=names[number % machines],
            queued_at=began, started_at=began, ended_at=ended_at, reason="another net is current" * bool(ended_at),
        )  # fmt: skip

    nets = {
        digest(number): NetRecord(
            sha256=digest(number), size_bytes=10**7, version=number, parent=digest(number - 1), job=None,
            samples_total=76_800 * number, evaluations=0,
            at=now - 300 * (NETS_MAX - number), status=NetStatus.NOT_PASSED if number % 10 else NetStatus.PROMOTED,
        )
        for number in range(1, NETS_MAX + 1)
    }  # fmt: skip
    champions = [it for it in nets.values() if it.status is NetStatus.PROMOTED]
    reigns = [
        Reign(sha256=it.sha256, seq=it.version, at=it.at, kind="gate", replaced=None, evidence=None, reason="passed")
        for it in champions
    ]
    data = dict.fromkeys(names, SelfplayCount(games=10**7, rows=6 * 10**8, newest_at=now))
    answer = ClientLastResult(sequence=2, result=CommandResult(accepted=True, seq=10**7))
    state = ClusterState(
        seq=10**8,
        now=now,
        members={
            it: Member(node=it, session=1, cores=CORES, gpus=1, memory_bytes=1 << 36, joined_at=0) for it in names
        },
        jobs=JobTable(
            active=dict(job(FINISHED_MAX + it, None) for it in range(machines)),
            finished=dict(job(it, now - (FINISHED_MAX - it) * JOB_S / machines) for it in range(FINISHED_MAX)),
        ),
        learners={GAME: Learner(game=GAME, nets=nets, current=current, reigns=tuple(reigns), data=data)},
        answered={f"gpu-0000/1790000000000/jobs/selfplay-{GAME}-{it}/1": answer for it in range(CLIENTS_MAX)},
    )

    # A leader would replace running jobs whose task differs from the plan's.
    task = SelfplayScheduler(build_settings()).build_task(state, GAME)
    active = {name: running.model_copy(update={"task": task}) for name, running in state.jobs.active.items()}
    return state.model_copy(update={"jobs": JobTable(active=active, finished=state.jobs.finished)})


def cpu_ms(work: Callable[[], object]) -> float:
    """The least CPU time of three runs."""
    times = []
    for _ in range(3):
        began = process_time()
        work()
        times.append(process_time() - began)
    return round(1000 * min(times), 1)


def main() -> None:
    """Run it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.month_state")
    parser.add_argument("machines", type=int)
    state, machine, settings = month_state(parser.parse_args().machines), StateMachine(), build_settings()
    snapshot, scheduler = machine.dump(state), SelfplayScheduler(settings)
    cancel = Cancel(job=next(iter(state.jobs.active)), reason="a person")
    command = encode(CommandEnvelope(client="a", sequence=1, at=NOW, body=cancel))
    training = TrainingCoordinator(settings)
    queued = machine.apply(
        state,
        encode(CommandEnvelope(client="a", sequence=1, at=NOW, body=training.decide(state, NOW).commands[0])),
    )[0]
    found = {
        "load": lambda: machine.load(snapshot),
        "dump": lambda: machine.dump(state),
        "cancel": lambda: machine.apply(state, command),
        "status": lambda: encode_status(build_node_status(StatusInputs(state, settings, NOW, (GAME,), running=True))),
        "populator": lambda: QueuePopulator(settings, scheduler).decide(state, NOW),
        "training": lambda: training.decide(state, NOW),
        "feedback": lambda: FeedbackLoopController(settings).decide(state, NOW),
        "dispatcher": lambda: Dispatcher(settings, scheduler).decide(queued, NOW),
    }
    print(
        json.dumps({"snapshot_mb": round(len(snapshot) / 1e6, 1), **{it: cpu_ms(work) for it, work in found.items()}})
    )


if __name__ == "__main__":
    main()
