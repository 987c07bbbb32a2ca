"""The job of a DDP helper: runs its ranks in each generation that includes it, until it is stopped."""

from pathlib import Path
from time import monotonic, sleep

from pydantic import ValidationError

from ringrift_core.config.address_parsing import is_in_network
from ringrift_core.errors import StorageError, TrainingError
from ringrift_core.jobs.ddp.group_messages import (
    ENDPOINT_FILE,
    PEER_LOST,
    GroupEndpoint,
    GroupGeneration,
    HelperHeartbeat,
)
from ringrift_core.jobs.ddp.heartbeat_membership import LOST_S, HelperHeartbeatThread
from ringrift_core.jobs.ddp.step_rate import SPEED_EVENT
from ringrift_core.jobs.ddp.trusted_interface import require_interface
from ringrift_core.jobs.runtime.lifecycle import JobControl
from ringrift_core.jobs.spec import SPEC_BYTES_MAX, DdpGroupSpec, TrainingSpec
from ringrift_core.jobs.torchrun import POLL_S, Rendezvous, Report, TorchrunProcess, run_local_ranks
from ringrift_core.storage import read_bounded

CONNECT_S = 60.0  # time for the first response; the store looks up host names, which is slow without DNS
DIAGNOSIS_S = 3.0  # time after a generation ends for torchrun to report whether this machine was the cause
# A helper fails after this long without its host. The leader normally cancels the job much earlier, and a cancellation
# does not count against this machine.
ORPHAN_S = 300.0


class DdpHelperSupervisor:
    """Supervises the ranks of one helper job."""

    def __init__(
        self, path: Path, spec: TrainingSpec, group: DdpGroupSpec, processes: int, control: JobControl
    ) -> None:
        """Prepare the job whose spec is at `path`.

        Raises TrainingError if this machine or the host is outside the trusted network.
        """
        self._path = path
        self._spec = spec
        self._group = group
        self._processes = processes
        self._control = control
        self._endpoint = read_host_endpoint(group)
        self._on_gpu = False
        require_interface(group.network, group.preferred)

    def run(self) -> int:
        """Help the host until the job is stopped, and return the exit code."""
        spec = self._spec
        group = self._group
        control = self._control

        # Make a trial step alone first, so that a machine that cannot train never interrupts the run.
        code = run_local_ranks(self._path, self._processes, control, self._forward_device_report)
        if code or control():
            return code

        status = HelperHeartbeat(
            job=group.helper or "",
            size=spec.size or "",
            processes=self._processes,
            on_gpu=self._on_gpu,
            machines=group.machines,
        )
        host = HelperHeartbeatThread(self._endpoint, spec.seed, status)
        try:
            self._run_group_generations(host)
        finally:
            host.leave()
        control.emit({"event": "stopped"})
        return 0

    def _forward_device_report(self, report: Report) -> None:
        if report["event"] == "device":
            self._on_gpu = report["device"] != "cpu"
        self._control.emit(report)

    def _run_group_generations(self, host: HelperHeartbeatThread) -> None:
        while not self._control():
            generation = host.generation
            if host.silent_s > (CONNECT_S if generation is None else ORPHAN_S):
                raise TrainingError(
                    f"the machine of the run is not responding at {self._endpoint.address}, port "
                    f"{self._endpoint.port}; allow TCP on all ports within {self._group.network}"
                )
            if generation is None or generation.number == host.seen_generation:
                sleep(POLL_S)
                continue
            if host.seen_generation < 0:
                self._control.emit({"event": "ready"})
            host.seen_generation = generation.number
            if host.key in generation.helpers:
                self._run_generation_ranks(host, generation)

    def _run_generation_ranks(self, host: HelperHeartbeatThread, generation: GroupGeneration) -> None:
        """Run the ranks of one generation. Raises TrainingError if this machine makes it fail."""
        machines = 1 + len(generation.helpers)
        node_rank = 1 + generation.helpers.index(host.key)
        rendezvous = Rendezvous(self._endpoint.address, generation.port, machines, node_rank)
        current_at = monotonic()  # when this generation was last seen to be the current one
        interface = require_interface(self._group.network, self._group.preferred)
        with TorchrunProcess(self._path, self._processes, interface, rendezvous) as launch:
            for report in launch.poll_reports():
                if report and report["event"] not in {SPEED_EVENT, "stopped"}:
                    self._control.emit(report)
                if host.generation == generation:
                    current_at = monotonic()
                if launch.failure_reason or monotonic() - current_at > DIAGNOSIS_S or host.silent_s > LOST_S:
                    break
                if self._control():
                    launch.request_stop()

        if launch.was_killed:
            raise TrainingError("a training process was killed by SIGKILL; the system does this when memory runs out")
        if launch.failure_reason and not launch.failure_reason.startswith(PEER_LOST):
            raise TrainingError(launch.failure_reason)


def read_host_endpoint(group: DdpGroupSpec) -> GroupEndpoint:
    """Read the host's endpoint from the job's folder. Raises TrainingError if it is outside the trusted network."""
    path = group.folder / ENDPOINT_FILE
    try:
        endpoint = GroupEndpoint.model_validate_json(read_bounded(path, SPEC_BYTES_MAX))
    except ValidationError:
        raise StorageError("not the endpoint of a training group", path=path) from None
    if not is_in_network(endpoint.address, group.network):
        raise TrainingError(f"refusing to join a run at {endpoint.address!r}, which is outside {group.network}")
    return endpoint
