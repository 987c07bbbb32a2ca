"""The job of a run that may have DDP helpers: restarts torchrun from the checkpoint whenever the group changes.

A failure in a group never fails the job. The run continues with the helpers that still respond, or else alone; if this
machine was at fault, the error then recurs and fails the job. torchrun's own elastic mode is not suitable, because it
may give rank 0 to a machine that does not have the run's files.
"""

from pathlib import Path
from time import monotonic, sleep

from ringrift_core.errors import TrainingError
from ringrift_core.jobs.ddp.heartbeat_membership import LOST_S, GroupMembership
from ringrift_core.jobs.ddp.step_rate import SPEED_EVENT, StepRate
from ringrift_core.jobs.ddp.trusted_interface import LOOPBACK, NetworkInterface, require_interface
from ringrift_core.jobs.runtime.lifecycle import OUT_OF_MEMORY_EVENT, JobControl
from ringrift_core.jobs.spec import DdpGroupSpec, TrainingSpec
from ringrift_core.jobs.torchrun import POLL_S, Rendezvous, Report, TorchrunProcess
from ringrift_core.storage import make_folder, write_atomic
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE

RANK_SPEC = "group-spec.json"
GATHER_S = 15.0  # a ready helper waits this long for the other planned ones, since each admission is a restart
STALL_S = 120.0  # a group fails if its ranks send no report for this long
FAILURES_MAX = 2  # after this many failures in which every machine kept responding, all helpers are dropped
SPEED_WINDOW_S = 30.0  # a group's speed is measured over this time, and compared with that of one machine
# A group's reports of these events are not passed on, because a lost peer can cause them too.
MACHINE_FAULTS = frozenset({"device_failed", OUT_OF_MEMORY_EVENT})


class DdpHostSupervisor:
    """Supervises the ranks on the machine of a run, and decides who trains with them."""

    def __init__(
        self, path: Path, spec: TrainingSpec, group: DdpGroupSpec, processes: int, control: JobControl
    ) -> None:
        """Start listening for the helpers of the job whose spec is at `path`."""
        self._path = path
        self._spec = spec
        self._group = group
        self._processes = processes
        self._control = control
        self._interface = require_interface(group.network, group.preferred)
        self._membership = GroupMembership(self._interface, spec.seed)
        self._on_gpu = False
        self._size = ""  # the size of the net in training, once its pace is known
        self._members: tuple[str, ...] = ()  # the helpers of the present launch
        self._waiting_since: float | None = None  # since when ready helpers have been waiting to join
        self._failures = 0
        self._solo_speed = StepRate()
        self._group_speed = StepRate()
        self._launched_at = 0.0
        self._startup_s = 0.0  # time from the launch to its first speed report, which is the cost of a restart
        self._remaining_s = 0.0  # estimated time to the end of the run

    def run(self) -> int:
        """Train to the end or until the job is stopped. Return the exit code."""
        while not self._control():
            self._launched_at = monotonic()
            self._startup_s = 0.0
            self._waiting_since = None
            code = self._train_together() if self._members else self._train_alone()
            if code is not None:
                return code
            self._members = self._ready_helpers()
            if not self._control():
                self._control.emit({"event": "group", "machines": 1 + len(self._members)})
        return 0

    def _train_alone(self) -> int | None:
        """Train without helpers. Return the job's exit code, or None if the run stopped before its end."""
        with TorchrunProcess(self._path, self._processes, require_interface(LOOPBACK)) as launch:
            for report in launch.poll_reports():
                if report:
                    self._control()  # only working ranks keep the job's heartbeat going
                    self._forward_report(report)
                if report.get("event") == "stopped":
                    return None
                self._drop_unusable_helpers()
                if self._control.stop_requested or self._should_admit_helpers():
                    launch.request_stop()
        code = launch.exit_code()
        return None if launch.was_interrupted else code

    def _train_together(self) -> int | None:
        """Train with the current members. Return 0 if the job is done, or None if it must be launched again."""
        path = self._group.folder / RANK_SPEC
        make_folder(path.parent)
        write_atomic(path, self._spec.model_copy(update={"rounds": None}).model_dump_json().encode())

        self._group_speed = StepRate()
        failure = ""
        rendezvous = Rendezvous(machines=1 + len(self._members))
        try:
            with TorchrunProcess(path, self._processes, self._require_same_interface(), rendezvous) as launch:
                self._membership.publish_generation(self._members, launch.port)
                if self._supervise_group(launch) == "done":
                    return 0
        except TrainingError as error:
            failure = str(error)
        self._disband_group(failure)
        return None

    def _require_same_interface(self) -> NetworkInterface:
        """Return the interface chosen at the start. Raises TrainingError if gloo and NCCL would now bind another."""
        if require_interface(self._group.network, self._group.preferred) != self._interface:
            raise TrainingError(f"this machine no longer has the address {self._interface.address}")
        return self._interface

    def _supervise_group(self, launch: TorchrunProcess) -> object:
        """Forward the group's reports until "done" or "stopped", and return that event.

        Raises TrainingError if the group fails.
        """
        heard_at = monotonic()
        for report in launch.poll_reports():
            if report and report["event"] not in MACHINE_FAULTS:
                heard_at = monotonic()
                self._forward_report(report)
                if report["event"] in {"done", "stopped"}:
                    return report["event"]

            self._drop_unusable_helpers()
            if launch.failure_reason:
                break
            if not self._membership.helpers.keys() >= {*self._members}:
                raise TrainingError("a machine was lost")
            if monotonic() - heard_at > STALL_S:
                raise TrainingError(f"the group made no progress for {STALL_S:g} s")
            if self._control() or self._should_admit_helpers():
                launch.request_stop()
        raise TrainingError(launch.failure_reason or "a training process ended unexpectedly")

    def _disband_group(self, failure: str) -> None:
        """End the generation, and wait until each member has ended its ranks or is gone."""
        membership = self._membership
        deadline = monotonic() + 2 * LOST_S
        members = self._members
        self._members = ()
        membership.publish_generation()
        if failure and not self._control():
            self._control.emit({"event": "group_failed", "reason": failure})

        while not self._control():
            self._drop_unusable_helpers()
            remaining_members = [key for key in members if key in membership.helpers]
            late_members = [
                key for key in remaining_members if membership.helpers[key].generation < membership.generation.number
            ]
            if late_members and monotonic() < deadline:
                sleep(POLL_S)
                continue
            for key in late_members:
                self._drop_helper(key, "its training processes are stuck")

            # A failure that no lost or stuck helper explains counts against the whole group.
            if failure and not late_members and len(remaining_members) == len(members):
                self._failures += 1
                if self._failures >= FAILURES_MAX:
                    for key in members:
                        self._drop_helper(key, f"the group failed repeatedly: {failure}")
            return

    def _forward_report(self, report: Report) -> None:
        """Pass on a report of the ranks, so that the node sees one uninterrupted run."""
        if report["event"] == "device":
            self._on_gpu = report["device"] != "cpu"
        if report["event"] == SPEED_EVENT:
            self._record_speed(report)
        elif report["event"] == "pace":
            if report["size"] != self._size:
                self._size = str(report["size"])
                self._solo_speed = StepRate()
                self._control.emit(report | self._membership.endpoint.model_dump(include={"address", "port"}))
        elif report["event"] != "stopped" or self._control.stop_requested:
            self._control.emit(report)

    def _record_speed(self, report: Report) -> None:
        speed = self._group_speed if self._members else self._solo_speed
        match report:
            case {"timed_steps": int(steps), "seconds": float(seconds), "remaining_steps": int(remaining)}:
                speed.steps += steps
                speed.seconds += seconds
                self._remaining_s = remaining / speed.steps_per_s
        self._startup_s = self._startup_s or monotonic() - self._launched_at

        if self._members and speed.seconds >= SPEED_WINDOW_S:
            self._group_speed = StepRate()
            if speed.steps_per_s < self._solo_speed.steps_per_s:
                ratio = speed.steps_per_s / self._solo_speed.steps_per_s
                self._control.emit({"event": "slow_group", "relative_speed": round(ratio, 2)})

    def _should_admit_helpers(self) -> bool:
        """Whether to restart now for helpers that are waiting."""
        ready = self._ready_helpers()
        if not self._startup_s or not self._solo_speed.steps or {*ready} <= {*self._members}:
            self._waiting_since = None
            return False
        self._waiting_since = self._waiting_since or monotonic()

        # Assume that the speed is proportional to the number of machines.
        saved_s = self._remaining_s * (1 - (1 + len(self._members)) / (1 + len(ready)))
        if self._group.only_if_faster and saved_s < self._startup_s:
            return False

        is_complete = 1 + len(ready) >= self._membership.helpers[ready[0]].machines
        return is_complete or monotonic() - self._waiting_since > GATHER_S

    def _ready_helpers(self) -> tuple[str, ...]:
        """Return the helpers that could train the current net; there are none once its candidate is written."""
        helpers = self._membership.helpers.items()
        ready = tuple(key for key, status in helpers if status.size == self._size and not status.has_left)
        return () if (self._spec.out / CANDIDATE_FILE).exists() else ready

    def _drop_unusable_helpers(self) -> None:
        membership = self._membership
        ranks = self._processes
        membership.read_heartbeats()
        for key, status in [*membership.helpers.items()]:
            if status.has_left:
                # Keep a member that has left until it times out, because rank 0 may still be saving.
                if key not in self._members or membership.is_silent(key):
                    membership.remove(key)
            elif membership.is_silent(key):
                self._drop_helper(key, f"it has not responded in the trusted network for {LOST_S:g} s")
            elif status.on_gpu != self._on_gpu:
                self._drop_helper(key, "GPUs and CPUs cannot train in one group")
            elif ranks + status.processes > self._spec.batch:
                processes = ranks + status.processes
                self._drop_helper(key, f"a batch of {self._spec.batch} is too small for {processes} processes")
            else:
                ranks += status.processes

    def _drop_helper(self, key: str, reason: str) -> None:
        self._control.emit({"event": "helper_dropped", "job": self._membership.helpers[key].job, "reason": reason})
        self._membership.remove(key)
