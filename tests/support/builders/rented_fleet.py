"""Rented machines that play, count and train through real commands, while an RentedGpuEfficiencyMeter polls them."""

from managers.cluster.gpu_efficiency import POLL_S, RentedGpuEfficiencyMeter
from managers.cluster.hardware_reports import OWN_VERSIONS, GpuReport, NodeGpus
from managers.cluster.heartbeat_table import NodeReport, ReportedRunningJob
from managers.cluster.usage_records import GpuEfficiency
from managers.jobs.progress_summary import JobProgress, ProgressMetrics
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import NodeStatus
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import CLOCK_SESSION_MIN
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, A, StateBuilder, digest, selfplay, training, training_outcome

GAMES_PER_S, SAMPLES_PER_GAME = 2.0, 10


class MeteredFleet:
    """Tests plant a fault by changing an attribute."""

    def __init__(self, machines: int = 4) -> None:
        self.cluster, self.estimator = StateBuilder("owner"), RentedGpuEfficiencyMeter()
        self.cluster.join()
        self.cluster.train_net(A, rows_made=1)
        self.nodes = [f"guest.aa{number:06x}" for number in range(machines)]
        self.reports, self.games, self.silent, self.withdrawn = {}, {}, set(), set()
        self.at, self.counted_share, self.count_every_s, self.train_every_s, self.passes = 0.0, 1.0, 60, 300, 2.0
        for node in self.nodes:
            self.invite(node)

    def invite(self, node: str) -> None:
        self.cluster.invite(node)

    def start(self, node: str, *, job: str | None = "running", busy_percent: float = 85.0, gpus: int = 1) -> None:
        """The node joins; `job`: running, leased or None."""
        self.cluster.join(node, session=CLOCK_SESSION_MIN, gpus=gpus, raft_address="")
        jobs = ()
        if job is not None:
            name = self.cluster.enqueue(selfplay(model=A))
            progress = JobProgress(gauge=ProgressMetrics(per_s=GAMES_PER_S))
            advance = {"running": self.cluster.start_job, "leased": self.cluster.lease}[job]
            jobs = (ReportedRunningJob(job=name, fence=advance(name, node), word=progress),)
        if job == "running":
            self.games[node] = 0.0
        gpu = GpuReport(
            index=0, name="GPU", uuid="u", memory_bytes=None, memory_free_bytes=None, busy_percent=busy_percent,
            trouble="", jobs=tuple(running.job for running in jobs),
        )  # fmt: skip
        devices = NodeGpus(devices=(gpu,) * gpus)
        self.reports[node] = NodeReport(session=CLOCK_SESSION_MIN, versions=OWN_VERSIONS, jobs=jobs, gpus=devices)

    def start_all(self, **how) -> "MeteredFleet":
        for node in self.nodes:
            self.start(node, **how)
        return self

    def run(self, minutes: float) -> list[GpuEfficiency]:
        """Let time pass; the measurement after each poll."""
        measured = []
        for _ in range(int(60 * minutes / POLL_S)):
            self.at += POLL_S
            for node in self.games.keys() - self.silent - self.withdrawn:
                self.games[node] += self.counted_share * GAMES_PER_S * POLL_S
                if self.at % self.count_every_s == 0:
                    count = SelfplayCount(games=int(self.games[node]), rows=SAMPLES_PER_GAME * int(self.games[node]))
                    self.cluster.submit(ReportSelfplayCount(game=GAME, node=node, count=count))
            if self.at % self.train_every_s == 0 and self.cluster.learner().untrained_data.rows:
                self._train_generation()
            self.estimator.record(self.at, self.cluster.state, self.reports, self.silent, self.withdrawn)
            measured += filter(None, [self.estimator.efficiency])
        return measured

    def status_after(self, minutes: float) -> NodeStatus:
        efficiency = self.run(minutes)[-1]
        return build_node_status(
            StatusInputs(self.cluster.state, Settings(), self.cluster.now, (GAME,), gpu_efficiency=efficiency)
        )

    def _train_generation(self) -> None:
        learner = self.cluster.learner()
        task = training(parent=learner.current, rows_made=learner.total_data.rows)
        task = task.model_copy(update={"steps": round(self.passes * learner.untrained_data.rows / task.batch)})
        self.cluster.complete(self.cluster.enqueue(task), training_outcome(digest(int(self.at))))
