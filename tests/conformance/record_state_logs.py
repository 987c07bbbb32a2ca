"""Records random command logs with the results and snapshot digests that a release computes for them.

    PYTHONPATH=CHECKOUT_OF_THE_RELEASE python tests/conformance/record_state_logs.py OUT.json.xz SEED...

It runs on that release's code, so it imports nothing from the tests. Most commands fit the state, and the others are
stale or odd. Small table limits make eviction and the refusals for full tables common.

Release 0.3.0 records schema 1. Release 0.4.0 records schema 2: each of its logs begins with a finalization.
"""

import hashlib
import json
import logging
import lzma
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from random import Random

from managers.state.machine import StateMachine

from managers.state.commands import decode, encode

STEPS = 700
LIMITS = {
    "apply.CLIENTS_MAX": 8, "jobs.QUEUED_MAX": 6, "jobs.FINISHED_MAX": 5, "jobs.LOSSES_MAX": 1,
    "members.MEMBERS_MAX": 7, "members.ROLES_MAX": 4, "learners.NETS_MAX": 5, "learners.REIGNS_MAX": 3,
    "learners.COUNTED_MAX": 3, "learners.BLOCKS_MAX": 4, "learners.ROLLBACKS_MAX": 2, "learners.BLOCKED_MAX": 2,
}  # fmt: skip
GAMES = ("hex8_2p", "square8_3p", "hexagonal_4p")
GUESTS = ("guest.00aaaaaa", "guest.00bbbbbb", "guest.7fcccccc", "guest.80dddddd", "guest.ffeeeeee")
NODES = ("a", "b", "guest.00", "guest.00AAAAAA", "x/y is no member\n{0}", *GUESTS)
SESSIONS = (1, 1_800_000_000, 99_999_999_999, 100_000_000_000, 1_800_000_000_000)
KEYS = ("", "A" * 43, "B" * 42 + "A")
ROLES = ("LEADER", "RENTER", f"ADMIN_TOKEN.{'a' * 64}", f"ADMIN_TOKEN.{'b' * 64}", "ADMIN_TOKEN.", "ADMIN_TOKEN")
NETS = tuple(digit * 64 for digit in "123456789")
STEM = "e" * 16
FILE_SIZES = (1, 376_000, 1_900_000, 12_000_000, 196_000_000, 1 << 61)
SIZES = (None, "nano", "nano or micro", "nano or micro", "a or b or c", " or ", "nano or ", " or huge")
REASONS = (
    "", "it broke: {job} \\1 ü\n", "x" * 1200, "out of memory: ", "out of memory: or free some memory",
    f"out of memory: {'y' * 1200}", "not enough memory", "the node began anew", "nothing changes",
    "gauntlet-hex8_2p-7 lost: the node has left",
)  # fmt: skip
ASSIGNED = ("leased", "running")


class Recorder:
    """Sends random commands to the release's state machine."""

    def __init__(self, seed):
        self.random = Random(seed)
        self.machine = StateMachine()
        self.state = self.machine.initial()
        self.game = self.choose(*GAMES)
        self.at = 1_700_000_000.0
        self.steps = []

    def record(self):
        actions = (
            *[self.join, self.change_role, self.change_net, self.enqueue] * 3, *[self.advance_job] * 8,
            *[self.change_member] * 2, self.change_cluster, self.send_stale,
        )  # fmt: skip
        self.join()
        while len(self.steps) < STEPS:
            self.at += self.usually(self.choose(0, 0, 0.5, 2.5), -30, 100, 100_000)
            self.choose(*actions)()
        return self.steps

    def choose(self, *values):
        return self.random.choice(values)

    def usually(self, value, *others):
        return value if self.random.random() < 0.88 else self.choose(*others)

    def send(self, kind, header=(), **fields):
        client = self.choose("leader", "b/1/X", "/jobs/", "c has asked command 1 since")
        command = {"client": client, "sequence": len(self.steps) + 1, "at": self.at, "body": {"kind": kind, **fields}}
        content = json.dumps(command | dict(header)).encode()
        with suppress(ValueError):
            content = self.encode(content)
        self.apply(content)

    def encode(self, content):
        return encode(decode(content))

    def apply(self, content):
        self.state, result = self.machine.apply(self.state, content)
        digest = hashlib.sha256(self.machine.dump(self.state)).hexdigest()[:12]
        self.steps.append((content.decode(), result.model_dump_json(), digest))

    def send_stale(self):
        self.apply(self.choose(*self.steps[-6:])[0].encode())
        header = self.choose({"version": 0}, {"version": 2}, {"epoch": 1}, {"epoch": self.state.epoch}, {"at": -1})
        self.send("resume", header, by="me")

    # ---- members and roles ----

    def choose_session(self):
        node = self.usually(self.choose(*self.state.members or NODES), *NODES)
        session = self.state.members[node].session if node in self.state.members else 1
        return {"node": node, "session": self.usually(session, session + 1)}

    def join(self, node=None):
        """A node, an invitation, a view token, or a mixture that no release sends."""
        node = node or self.choose(*NODES)
        known = self.state.members.get(node)
        session = self.choose(*SESSIONS) if known is None else self.choose(known.session + 1, self.choose(*SESSIONS))
        is_token = node in GUESTS and session < SESSIONS[3]
        self.send(
            "join", node=node, session=session, cores=self.usually(0 if is_token else 4, 0, 4),
            public_key=self.usually(known.public_key if known else KEYS[1], *KEYS), spot=self.choose(True, False),
            raft_address=self.usually("" if node in GUESTS else "h:1", "", "h:1"), gpus=self.usually(0, 1),
        )  # fmt: skip

    def change_member(self):
        node = self.choose_session()["node"]
        count = {"games": self.choose(0, len(self.steps)), "rows": 9}
        self.send("count_data", game=self.game, node=node, count=count)
        match self.choose("drain", "leave", "set_voters"):
            case "drain":
                self.send("drain", node=node, draining=self.choose(True, False, False))
            case "leave":
                self.send("leave", node=self.choose(node, *self.state.voters))
            case _:
                self.send("set_voters", voters=self.choose([], [node], [node, "a"]))

    def change_role(self):
        role, holder = self.choose(*ROLES), self.choose_session()
        if self.choose(True, True, False):
            for claimant in (holder, self.choose_session())[: self.choose(1, 2)]:
                lease_s, term = self.usually(1.0, 1e-300, 2.5, 600.0), self.usually(0, 1, 2)
                self.send("take_role", role=role, lease_s=lease_s, term=term, **claimant)
            return
        if lease := self.state.roles.get(role):
            holder = self.usually({"node": lease.node, "session": lease.session}, holder)
        self.send("yield_role", role=role, **holder)

    def change_cluster(self):
        self.send("found", cluster_id=self.choose("0", "1") * 32)
        for _ in range(self.choose(0, 0, 1, 2)):
            self.send("halt", by=self.choose(*NODES), reason=self.choose(*REASONS))
        if self.state.halt:
            self.send("assign", job="any", **self.choose_session())
            self.send("resume", by="me")

    # ---- nets ----

    @property
    def learner(self):
        return self.state.learner(self.game)

    def choose_gate(self):
        return {"asked": self.usually(False, True), "attempts_max": self.choose(1, 2)}

    def change_net(self):
        learner = self.learner
        passed = [net.sha256 for net in learner.nets.values() if net.status == "passed"]
        net = self.usually(self.choose(*learner.nets or NETS, *passed * 3), *NETS)
        common = {"game": self.game, "reason": self.choose(*REASONS)}
        expected = self.usually(learner.champion, *NETS)
        match self.choose("add_net", "judge", "judge", "gate", "manual", "roll_back", "hold_rollbacks"):
            case "add_net":
                self.send(
                    "add_net", game=self.usually(self.game, *GAMES), sha256=self.choose(*NETS), parent=None,
                    size_bytes=self.usually(self.choose(*FILE_SIZES), 1 << 62), version=1,
                )  # fmt: skip
            case "judge":
                self.send("judge", game=self.game, candidate=net, seed=1, form=self.choose_gate())
            case "roll_back":
                target = self.choose(net, *(reign.sha256 for reign in learner.reigns))
                self.send("roll_back", expected=expected or net, to=target, trigger="manual", **common)
            case "hold_rollbacks":
                self.send("hold_rollbacks", **common)
            case how:
                self.send("promote", candidate=net, expected=expected, how=how, evidence=STEM, **common)

    # ---- jobs ----

    def enqueue(self):
        canary = {
            "kind": "canary", "game": self.game, "model": self.usually(self.learner.champion or NETS[0], *NETS),
            "opponents": ["heuristic"], "number": 1, "games": 8, "seed": 1,
        }  # fmt: skip
        training = {
            "kind": "training", "game": self.game, "parent": self.learner.current, "size": self.choose(*SIZES),
            "seed": 1, "steps": 9, "rows_made": 9, "games_made": 1, "gate": self.usually(self.choose_gate(), None),
        }  # fmt: skip
        tasks = [*[canary, training] * 2, {"kind": "selfplay", "game": self.game, "model": "random", "sims": 1}]
        gauntlets = [job for job in self.state.jobs.active.values() if (job.game, job.kind) == (self.game, "gauntlet")]
        for job in gauntlets[:1]:
            gauntlet = job.task.model_dump(mode="json")
            part = {"kind": "part", "gauntlet": job.id, "of": gauntlet, "row": 0, "last": 2}
            tasks += [gauntlet, *({**part, "first": first} for first in range(3))]
        self.send("enqueue", task=self.choose(*tasks), priority=5, attempts_max=self.choose(1, 3))

    def advance_job(self):
        jobs = self.state.jobs
        if not jobs.active:
            self.send("cancel", job=self.choose("own-helper-1", *jobs.finished), reason="")
            return
        job = self.choose(*jobs.active.values())
        if self.usually(job.status not in ASSIGNED, True):
            self.send("assign", job=job.id, **self.choose_session())
            job = self.state.jobs.get(job.id)
        if self.usually(job.status in ASSIGNED, True):
            self.report(job)

    def report(self, job):
        header = {"client": f"{job.node}/{job.session}/jobs/{job.id}/{job.fence}"}
        lease, reason = {"job": job.id, "fence": self.usually(job.fence, job.fence, 1)}, self.choose(*REASONS)
        if job.kind == "gauntlet":
            self.send("qualify", header, games=64, wins=self.choose(1, 40, 40, 65), **lease)
        match self.choose("start", "start", "complete", "complete", "complete", "fail", "fail", "lose", "return"):
            case "start":
                self.send("start", header, **lease)
            case "complete":
                self.send("complete", header, outcome=self.build_outcome(self.usually(job.kind, "training")), **lease)
            case "fail":
                self.send("fail", header, reason=reason, retry_after_s=self.choose(None, 0, 5), **lease)
            case "lose" if self.choose(True, False):
                self.send("expire", node=job.node or "a", session=job.session)
            case "lose":
                self.join(job.node)
            case _:
                self.send("release", header, reason=reason, **lease)
                if self.choose(True, False):
                    self.send("cancel", job=job.id, reason=self.choose(*REASONS))

    def build_outcome(self, kind):
        matchup = {
            "opponent": "heuristic", "sha256": NETS[0], "games": 8, "wins": 6, "share": 0.75, "low": 0.5, "high": 1,
            "outcome": "passed", "blocks": [0, 2, 2],
        }  # fmt: skip
        fields = {
            "selfplay": {"games": 1, "rows": 9},
            "part": {"sha256": NETS[0], "games": 4},
            "canary": {"blocks": [{"opponent": NETS[0], "wins": [1, self.choose(0, 2, 4)], "match": STEM}]},
            "training": {
                "candidate": self.choose(*NETS), "size_bytes": self.choose(*FILE_SIZES), "version": 1, "steps": 9,
                "samples_total": 9, "rows": 9, "evaluations": 9,
            },
            "gauntlet": {
                "result": STEM, "verdict": self.usually("passed", "failed"), "reason": self.choose(*REASONS),
                "rows": [matchup], "ratings": [{"sha256": self.choose(*NETS), "sims": 8, "elo": 1.5, "margin": 9}],
            },
        }  # fmt: skip
        return {"kind": kind, **fields[kind]}


class Schema2Recorder(Recorder):
    """Sends the same commands as 0.4.0 encodes them, and some that came with schema 2."""

    def record(self):
        self.send("finalize", {"version": 2}, schema_version=2)
        return super().record()

    def encode(self, content):
        codec = import_module("managers.state.versioned_codec")
        return codec.encode_command(codec.decode_command(content, self.state), self.state)

    def change_cluster(self):
        super().change_cluster()
        header = {"version": 2}
        net = {"game": self.game, "sha256": self.choose(*self.learner.nets or NETS)}
        self.send("set_baseline", header, baseline={"elo": self.choose(None, 1500), "search": 2}, **net)
        self.send("label_net", header, name=self.choose(None, "keeper"), note="a note", **net)
        revision = self.state.settings.revision if self.state.settings else 0
        source = "set" if revision else "seed"
        values = {"training.steps": len(self.steps)}
        self.send("change_settings", header, expected=revision, values=values, by="a", source=source)


def main():
    has_schemas = hasattr(StateMachine().initial(), "schema_version")
    if has_schemas:
        assert import_module("managers.state.schema").SCHEMA_NEWEST == 2, "PYTHONPATH must name 0.3.0 or 0.4.0"
    recorder = Schema2Recorder if has_schemas else Recorder
    logging.disable()  # some commands break the reducer on purpose
    for name, limit in LIMITS.items():
        module, constant = name.split(".")
        if has_schemas:
            module = "reducers.apply_command" if module == "apply" else f"records.{module}"
        setattr(import_module(f"managers.state.{module}"), constant, limit)
    logs = {seed: recorder(int(seed)).record() for seed in sys.argv[2:]}
    Path(sys.argv[1]).write_bytes(lzma.compress(json.dumps({"limits": LIMITS, "logs": logs}).encode()))


if __name__ == "__main__":
    main()
