"""History: checks each command when a node applies it, against the rules of consensus and fencing.

The checks read only the command and the states around it, so they share no code with the reducers.
"""

from collections import defaultdict

from managers.state import commands, state_machine
from managers.state.cluster_state import TransitionKind
from managers.state.records.jobs import JobStatus
from managers.state.refusals import RefusalCode

CLOCK_AHEAD_S = 120.0  # clocks that differ by a minute still agree


class History:
    def __init__(self, cluster):
        self.violations = {}  # used as an ordered set
        self.checks = [self._check_fences, self._check_time]  # each takes (before, command, after)
        self.sole_voter_ahead_s = 0.0  # how far the clock of an only voter was ahead when it started
        self._cluster = cluster
        self._changes = defaultdict(set)  # by cluster and seq, from all nodes
        self._accepted_at = {}  # the seq of each command, by its cluster, client and number
        self._completed_at = {}  # the seq at which each job has succeeded, by cluster: a restored one may repeat it
        self._apply = state_machine.apply
        cluster.patch.setattr(state_machine, "apply", self._apply_and_check)
        cluster.on_node.append(lambda node: node.link.consensus.on_applied(self._record_change))

    def _is_live(self):
        process = self._cluster.scheduler.current
        return process is not None and not process.is_killed

    def _apply_and_check(self, before, command):
        after, result = self._apply(before, command)
        if not self._is_live():
            return after, result
        self.violations |= dict.fromkeys(self._check_retry(before, command, result))
        if after.seq > before.seq:
            for check in self.checks:
                self.violations |= dict.fromkeys(check(before, command, after))
        return after, result

    def _record_change(self, before, after, result):
        if after.seq <= before.seq or not self._is_live():
            return
        versions = self._changes[after.cluster_id, after.seq]
        versions.add((after.now, result.transitions))
        if len(versions) > 1:
            self.violations[f"nodes have applied different commands as number {after.seq}"] = None
        for job in (change.job for change in result.transitions if change.what is TransitionKind.JOB_SUCCEEDED):
            if self._completed_at.setdefault((after.cluster_id, job), after.seq) != after.seq:
                self.violations[f"a job counts twice: {job}"] = None

    def _check_retry(self, before, command, result):
        """A command that was accepted gets the same result whenever it is repeated, unless its client has moved on."""
        key = before.cluster_id, command.client, command.sequence
        if result.accepted:
            self._accepted_at.setdefault(key, result.seq)
        first_seq = self._accepted_at.get(key)
        if first_seq is None or first_seq > before.seq:
            return
        is_right = result.seq == first_seq if result.accepted else result.refusal.code is RefusalCode.SUPERSEDED
        if not is_right:
            yield f"a command was applied twice: {command.body.kind}, first as number {first_seq}"

    def _check_fences(self, before, command, _after):
        body = command.body
        is_decision = command.epoch is not None or isinstance(body, commands.Assign | commands.ExpireLeases)
        if is_decision and command.epoch != before.epoch:
            yield f"a deposed leader has decided: {body.kind} of epoch {command.epoch} in epoch {before.epoch}"
        if hasattr(body, "fence"):
            job = before.jobs.active.get(body.job)
            if job is None or job.status is JobStatus.QUEUED or job.fence != body.fence:
                yield f"an attempt has acted after it lost its job: {body.kind} of {body.job}"
        if isinstance(body, commands.Assign) and before.jobs.active[body.job].status is not JobStatus.QUEUED:
            yield f"a job was given to two nodes: {body.job}"
        if isinstance(body, commands.Promote) and body.expected != before.learner(body.game).champion:
            yield f"a promotion has replaced a champion that it did not know: {body.game}"

    def _check_time(self, before, _command, after):
        ahead_s = after.now - self._cluster.scheduler.true_time()
        if after.now > before.now and ahead_s > CLOCK_AHEAD_S + self.sole_voter_ahead_s:
            yield "a wrong clock has moved the state's time"
