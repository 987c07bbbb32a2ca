"""The replicated state once more, as plain dicts and lists: slow, dumb, obvious.

It shares the records of commands with the real one and nothing else. Tables are dicts in the order in which their
entries came; texts for people are left out.
"""

import json
import pickle
from functools import lru_cache
from typing import Any

from managers.state import commands as asked
from managers.state.cluster_state import ClusterState
from managers.state.records.tasks import CanaryOutcome, CanaryTask, GauntletOptions, GauntletOutcome, TrainingOutcome
from tests.property.state_model.plain_experiments import PlainExperiments, view_experiments
from tests.property.state_model.plain_refusal import RefusedError, require

Plain = dict[str, Any]
GAMES = {"hex8_2p": 2, "square8_3p": 3}  # and their players
LEAST = {"queued": 9, "finished": 12, "losses": 1, "clients": 4, "members": 2, "roles": 2}
LEAST |= {
    "nets": 6,
    "reigns": 4,
    "blocks": 4,
    "rollbacks": 2,
    "blocked": 2,
    "counted": 2,
}  # how much is remembered, here
WITHOUT = {"reason", "seed", "by"}


class PlainCluster(PlainExperiments):
    """Commands in, answers out: accepted, seq, the job that it queued."""

    def __init__(self) -> None:
        self.seq = 0
        self.now = 0.0
        self.cluster_id = ""
        self.active: dict[str, Plain] = {}
        self.finished: dict[str, Plain] = {}
        self.learners: dict[str, Plain] = {game: blank(game) for game in GAMES}
        self.members: dict[str, Plain] = {}
        self.tokens: dict[str, Plain] = {}  # invitations and view tokens
        self.former: dict[str, str] = {}
        self.admin_token: Plain | None = None
        self.roles: dict[str, Plain] = {}
        self.voters: list[str] = []
        self.halted: Plain | None = None
        self.revision = 0
        self.settings: Plain = {}
        self.experiments: list[Plain] = []
        self.responses: dict[str, tuple[int, tuple[bool, int, str | None]]] = {}

    def ask(self, command: asked.CommandEnvelope | None) -> tuple[bool, int, str | None]:
        if command is None:
            return False, self.seq, None
        last, answer = self.responses.get(command.client, (0, (False, 0, None)))
        if command.sequence == last:
            return answer
        if command.sequence < last:
            return False, self.seq, None
        before = pickle.dumps({name: value for name, value in self.__dict__.items() if name != "responses"})
        self.seq += 1
        self.now = max(self.now, command.at)
        try:
            office = self.roles.get("LEADER", {"seq": 0})
            require(command.epoch in {None, office["seq"]})
            queued = getattr(self, command.body.kind)(command.body)
            self.cancel_orphans()
            answer = True, self.seq, queued
        except RefusedError:
            self.__dict__.update(pickle.loads(before))
            answer = False, self.seq, None
        self.responses.pop(command.client, None)
        self.responses[command.client] = (command.sequence, answer)
        forget(self.responses, LEAST["clients"])
        return answer

    # ---- jobs ----

    def enqueue(self, body: asked.Enqueue) -> str:
        require(body.task.kind != "gauntlet")
        if isinstance(body.task, CanaryTask):
            learner = self.learners[body.task.game]
            require(body.task.model == champion(learner))
            learner["canaries"] += 1
            learner["canary_at"] = self.now
        if body.task.kind == "trial":
            require(str(body.task.number) not in self.running_experiment(body.task.experiment)["results"])
        require("run" not in plain(body.task) or self.has_parent(plain(body.task), "queued"))
        name = self.queue(plain(body.task), body.priority, body.cores, body.attempts_max)
        if body.pinned_node:
            self.active[name]["pinned_node"] = body.pinned_node
        return name

    def has_parent(self, task: Plain, status: str) -> bool:
        run = self.active.get(task["run"]) or self.finished.get(task["run"])
        if run is None and status != "queued":  # its successful run is no longer remembered
            run = {"id": task["run"], "task": task["training"], "status": "succeeded"}
        if run is None or (run["task"]["kind"], game_in(run["task"])) != ("training", game_in(task)):
            return False
        if task["kind"] == "helper":
            group = (run["fence"], run.get("pace", {}).get("size"))
            return run["id"] in self.active and group == (task["run_fence"], task["training"]["size"])
        if any("rival_size" in job["task"] and job["task"]["game"] == game_in(task) for job in self.active.values()):
            return False
        return run["id"] in self.active or (run["status"] == "succeeded" and status != "queued")

    def cancel_orphans(self) -> None:
        children = [job for job in self.active.values() if "run" in job["task"]]
        for job in [job for job in children if not self.has_parent(job["task"], job["status"])]:
            self.end(job, "cancelled")

    def report_pace(self, body: asked.ReportSoloTrainingTime) -> None:
        job = self.held(body.job, body.fence)
        require(job["task"]["kind"] == "training")
        require("pace" not in job or job["pace"]["size"] != body.pace.size == job["task"].get("rival_size"))
        job["pace"] = plain(body.pace)

    def queue(self, task: Plain, priority: int, cores: int, attempts_max: int) -> str:
        require(len(self.active) < LEAST["queued"])
        for other in self.active.values():
            if other["task"]["kind"] == task["kind"] != "selfplay" and game_in(other["task"]) == game_in(task):
                key = {"gauntlet": "candidate", "helper": "rank", "trial": "number"}.get(task["kind"])
                require(key and any(other["task"].get(name) != task.get(name) for name in (key, "experiment")))
        name = f"{task['kind']}-{game_in(task)}-{self.seq}"
        self.active[name] = {
            "id": name, "task": task, "priority": priority, "cores": cores, "attempts_max": attempts_max,
            "status": "queued", "queued_at": self.now, "not_before": 0.0, "attempts": 0, "losses": 0, "fence": 0,
            "node": None, "session": 0, "started_at": None, "ended_at": None, "outcome": None,
        }  # fmt: skip
        return name

    def assign(self, body: asked.Assign) -> None:
        require(self.halted is None)
        require(not self.member(body.node, body.session)["draining"])
        require(body.job in self.active)
        job = self.active[body.job]
        require(job["status"] == "queued" and job["not_before"] <= self.now)
        job.update(status="leased", node=body.node, session=body.session, fence=self.seq)
        job.pop("cause", None)

    def held(self, name: str, fence: int) -> Plain:
        require(name in self.active)
        job = self.active[name]
        require(job["status"] in {"leased", "running"} and job["fence"] == fence)
        return job

    def start(self, body: asked.MarkJobStarted) -> None:
        job = self.held(body.job, body.fence)
        require(job["status"] == "leased")
        job.update(status="running", started_at=self.now)
        if job["task"]["kind"] in {"gauntlet", "rating"}:
            job["journal_node"] = job["node"]

    def end(self, job: Plain, status: str) -> None:
        job.update(status=status, ended_at=self.now)
        job.pop("journal_node", None)
        task, outcome = job["task"], job["outcome"]
        learner = self.learners[game_in(task)]
        tally(learner, f"training.{status}" if task["kind"] == "training" else None)
        if task["kind"] == "gauntlet" and outcome and not task["form"].get("dry_run"):
            tally(learner, f"verdict.{outcome['verdict']}")
        self.finished[job["id"]] = self.active.pop(job["id"])
        forget(self.finished, LEAST["finished"])
        if job["task"]["kind"] == "gauntlet" and status != "succeeded":
            candidate = task["candidate"]
            if candidate in learner["nets"] and learner["nets"][candidate]["status"] == "candidate":
                aborted = {"job": job["id"], "status": status, "cause": job.get("cause")}
                self.net(learner, candidate, status="unjudged", aborted=aborted)

    def back(self, job: Plain) -> None:
        job.update(status="queued", node=None, session=0, started_at=None)
        job.pop("pace", None)

    def fail(self, body: asked.Fail) -> None:
        job = self.held(body.job, body.fence)
        self.count_canary(self.learners[game_in(job["task"])], job, failed=True)
        job["attempts"] += 1
        if has_lost_games := body.available is not None and job["task"]["kind"] == "training":
            job["cause"] = "games_lost"
        if body.retry_after_s is None or job["attempts"] == job["attempts_max"]:
            self.end(job, "failed")
            if has_lost_games:
                self.write_off(job["task"], body.available.model_dump())
        else:
            self.back(job)
            job["not_before"] = self.now + body.retry_after_s

    def write_off(self, task: Plain, available: Plain) -> None:
        learner = self.learners[task["game"]]
        for unit in ("games", "rows"):
            made = min(task[f"{unit}_made"], sum(count[unit] for count in learner["data"].values()))
            learner[f"lost_{unit}"] = made - learner[f"trained_{unit}"] - available[unit]
            if learner[f"lost_{unit}"] <= 0:
                del learner[f"lost_{unit}"]

    def release(self, body: asked.RequeueJob) -> None:
        self.back(self.held(body.job, body.fence))

    def cancel(self, body: asked.Cancel) -> None:
        require(body.job in self.active)
        self.active[body.job].pop("cause", None)
        self.end(self.active[body.job], "cancelled")

    def complete(self, body: asked.Complete) -> str | None:
        job = self.held(body.job, body.fence)
        task, outcome = job["task"], body.outcome
        require(outcome.kind == task["kind"])
        job["outcome"] = plain(outcome)
        self.end(job, "succeeded")
        learner = self.learners[game_in(task)]
        if outcome.kind == "trial":
            require(len(outcome.counts) == len(task["players"]) - 1)
            require(all(len(row) == GAMES[task["game"]] + 1 and sum(row) == task["blocks"] for row in outcome.counts))
            self.running_experiment(task["experiment"])["results"][str(task["number"])] = job["node"]
        if isinstance(outcome, TrainingOutcome):
            return self.trained(learner, job, outcome, body)
        if isinstance(outcome, GauntletOutcome) and not task["form"].get("dry_run"):
            require(task["candidate"] in learner["nets"])
            status = learner["nets"][task["candidate"]]["status"]
            if status not in {"promoted", "rolled back"}:
                status = "passed" if outcome.verdict == "passed" else "not passed"
            self.net(learner, task["candidate"], status=status, gauntlet=outcome.result, against=task["champion"])
        self.count_canary(learner, job, failed=False)
        if isinstance(outcome, CanaryOutcome) and task["model"] == champion(learner):
            learner["seen"] += [{**plain(it), "at": self.now, "node": job["node"]} for it in outcome.blocks]
            learner["seen"] = learner["seen"][-LEAST["blocks"] :]
        return None

    def search_field(self) -> Plain:
        return {"search": 2}

    def trained(self, learner: Plain, job: Plain, made: TrainingOutcome, body: asked.Complete) -> str | None:
        task = job["task"]
        require(made.candidate not in learner["nets"])
        facts = {name: getattr(made, name) for name in ("size_bytes", "version", "samples_total", "evaluations")}
        self.new_net(learner, {"sha256": made.candidate, "job": body.job, "parent": task["parent"], **facts})
        if champion(learner) is None or task["gate"] is None:
            learner["current"] = made.candidate
        learner.update(trained_rows=task["rows_made"], trained_games=task["games_made"], trained_at=self.now)
        learner.pop("lost_games", None)
        learner.pop("lost_rows", None)
        return None if task["gate"] is None else self.next_gauntlet(learner, made.candidate, task["gate"])

    # ---- members, roles, halt ----

    def member(self, node: str, session: int | None = None) -> Plain:
        require(node in self.members)
        require(session in {None, self.members[node]["session"]})
        return self.members[node]

    def lose(self, node: str, cause: str, *, before: float) -> None:
        for job in list(self.active.values()):
            if job["node"] == node and job["session"] < before:
                job["losses"] += 1
                job["cause"] = cause
                if job["losses"] > LEAST["losses"] or "run" in job["task"]:
                    self.end(job, "lost")
                else:
                    self.back(job)

    def found(self, body: asked.InitClusterId) -> None:
        require(self.cluster_id == "")
        self.cluster_id = body.cluster_id

    def join(self, body: asked.Join) -> None:
        known = self.members.get(body.node) or self.tokens.pop(body.node, None)
        require(known is not None or len(self.members) + len(self.tokens) < LEAST["members"])
        require(known is None or ("public_key" in known and body.session > known.get("session", 0)))
        require(known is None or known["public_key"] in {"", body.public_key})
        draining = known is not None and known["draining"]
        self.members[body.node] = {**plain(body), "joined_at": self.now, "draining": draining}
        del self.members[body.node]["kind"]
        if known is not None:
            self.members[body.node].pop("origin", None)
            self.members[body.node] |= {"origin": known["origin"]} if "origin" in known else {}
        self.former.pop(body.node, None)
        self.lose(body.node, "node_restarted", before=body.session)

    def invite(self, body: asked.Invite) -> None:
        self.add_token(body.node, {**plain(body), "draining": False})

    def add_view_token(self, body: asked.AddViewToken) -> None:
        self.add_token(body.name, plain(body))

    def add_token(self, name: str, token: Plain) -> None:
        names = [*self.members, *self.tokens]
        require(name not in names and len(names) < LEAST["members"])
        self.tokens[name] = {**token, "created_at": self.now}
        del self.tokens[name]["kind"]

    def set_admin_token(self, body: asked.SetAdminToken) -> None:
        self.member(body.node, body.session)
        self.admin_token = body.model_dump(exclude={"kind"})

    def revoke_admin_token(self, body: asked.RevokeAdminToken) -> None:
        if self.admin_token == body.model_dump(exclude={"kind"}):
            self.admin_token = None

    def expire(self, body: asked.ExpireLeases) -> None:
        self.member(body.node, body.session)
        self.lose(body.node, "lease_expired", before=float("inf"))

    def report_network(self, body: asked.ReportTrustedAddress) -> None:
        member = self.member(body.node, body.session)
        for name, value in (("trusted_address", body.address), ("gpu_model", body.gpu_model)):
            member.pop(name, None)
            member |= {name: value} if value else {}

    def drain(self, body: asked.Drain) -> None:
        if "draining" in self.tokens.get(body.node, {}):
            self.tokens[body.node]["draining"] = body.draining
            return
        self.member(body.node)["draining"] = body.draining

    def leave(self, body: asked.RemoveMember) -> None:
        if self.tokens.pop(body.node, None):
            return
        origin = self.member(body.node).get("origin", "own")
        if any(body.node in learner["data"] for learner in self.learners.values()):
            self.former[body.node] = origin
        require(body.node not in self.voters)
        del self.members[body.node]
        self.lose(body.node, "node_left", before=float("inf"))

    def take_role(self, body: asked.TakeRole) -> None:
        self.member(body.node, body.session)
        until = self.now + body.lease_s
        taken = {
            "name": body.role, "node": body.node, "session": body.session, "seq": self.seq, "until": until,
            "term": body.term,
        }  # fmt: skip
        held = self.roles.get(body.role)
        if held is None:
            require(len(self.roles) < LEAST["roles"])
        elif held["term"] != body.term:
            require(held["term"] < body.term)
        elif (held["node"], held["session"]) == (body.node, body.session):
            taken.update(seq=held["seq"], until=max(until, held["until"]))
        else:
            require(held["node"] == body.node or held["until"] <= self.now)
        self.roles[body.role] = taken

    def yield_role(self, body: asked.YieldRole) -> None:
        held = self.roles.get(body.role)
        require(held is not None and (held["node"], held["session"]) == (body.node, body.session))
        del self.roles[body.role]

    def set_voters(self, body: asked.SetVoters) -> None:
        for node in body.voters:
            require(self.member(node)["raft_address"] != "")
        wanted = sorted(set(body.voters))
        require(wanted != self.voters)
        self.voters = wanted

    def halt(self, _body: asked.HaltAll) -> None:
        require(self.halted is None)
        self.halted = {"at": self.now}

    def resume(self, _body: asked.ResumeAll) -> None:
        require(self.halted is not None)
        self.halted = None

    # ---- learners ----

    def new_net(self, learner: Plain, net: Plain) -> None:
        learner["nets"][net["sha256"]] = {**net, "at": self.now, "gauntlet": None, "against": None}
        self.net(learner, net["sha256"], status="unjudged")

    def net(self, learner: Plain, sha256: str, **changes: Any) -> None:
        if "gauntlet" in changes or changes.get("status") in {"candidate", "rolled back"}:
            learner["nets"][sha256].pop("aborted", None)
        """A net changes; of too many the oldest go that are not it, current, in a reign, or waiting for a gauntlet."""
        nets = learner["nets"]
        nets[sha256].update(changes)
        needed = {learner["current"], sha256, *(reign["sha256"] for reign in learner["reigns"])}
        needed |= {key for key, net in nets.items() if "name" in net}
        for name in [it for it in nets if it not in needed and nets[it]["status"] != "candidate"]:
            if len(nets) > LEAST["nets"]:
                del nets[name]

    def next_gauntlet(self, learner: Plain, candidate: str, form: Plain) -> str:
        require(candidate in learner["nets"] and candidate != champion(learner))
        number = learner["judged"] + 1
        if not form.get("dry_run"):
            learner["judged"] = number
            self.net(learner, candidate, status="candidate")
        task = {
            "kind": "gauntlet", "game": learner["game"], "candidate": candidate, "champion": champion(learner),
            "anchors": anchors(learner)[: form["anchors_max"]], "candidate_number": number, "form": form,
        }  # fmt: skip
        return self.queue(task | self.search_field(), form["priority"], 1, form["attempts_max"])

    def judge(self, body: asked.QueueGauntlet) -> str:
        form = plain(body.form)
        assert {*form, "dry_run", "sims"} == set(GauntletOptions.model_fields)
        return self.next_gauntlet(self.learners[body.game], body.candidate, form)

    def count_data(self, body: asked.ReportSelfplayCount) -> None:
        known = self.learners[body.game]["data"]
        require(body.node in self.members and (body.node in known or len(known) < LEAST["counted"]))
        blank_count = {"games": 0, "rows": 0, "evaluations": 0, "newest_at": 0.0}
        old = known.get(body.node, blank_count)
        new = {name: max(value, getattr(body.count, name)) for name, value in old.items()}
        require(new != old)
        known[body.node] = new

    def count_canary(self, learner: Plain, job: Plain, *, failed: bool) -> None:
        task = job["task"]
        if task["kind"] == "canary" and task["model"] == champion(learner):
            played = task["games"] * len(task["opponents"])
            row = {"at": self.now, "games": played, "failed": played if failed else 0, "node": job["node"]}
            learner["job_games"] = [*learner["job_games"], row][-LEAST["blocks"] :]

    def qualify(self, body: asked.QualifyCandidate) -> None:
        task = self.held(body.job, body.fence)["task"]
        require(task["kind"] == "gauntlet")
        learner = self.learners[game_in(task)]
        require(task["champion"] is not None and task["champion"] == champion(learner))
        require(task["candidate"] not in learner["blocked"])
        require(not task["form"]["asked"] and task["form"]["qualify_games"] <= body.games >= body.wins)
        odds = 10 ** (-150 / 400)  # a disaster is 150 Elo weaker, or more
        require(body.wins / body.games > odds / (odds + GAMES[task["game"]] - 1))
        nets = learner["nets"]
        require(task["candidate"] in nets)
        require(learner["current"] is None or nets[learner["current"]]["at"] <= nets[task["candidate"]]["at"])
        learner["current"] = task["candidate"]

    def add_net(self, body: asked.AddNet) -> None:
        learner = self.learners[body.game]
        require(body.sha256 not in learner["nets"])
        net = plain(body)
        del net["kind"], net["game"]
        self.new_net(learner, {**net, "job": None})

    def promote(self, body: asked.Promote) -> None:
        learner = self.learners[body.game]
        old = champion(learner)
        require(old == body.expected and old != body.candidate and body.candidate in learner["nets"])
        net = learner["nets"][body.candidate]
        if body.how == "gate":
            require(body.candidate not in learner["blocked"])
            require(net["status"] == "passed" and net["gauntlet"] == body.evidence and net["against"] == old)
        learner["blocked"].pop(body.candidate, None)
        if learner["current"] is None:
            learner["current"] = body.candidate
        self.net(learner, body.candidate, status="promoted")
        self.crown(learner, body.candidate, kind=body.how, evidence=body.evidence)
        judged = [job for job in self.finished.values() if job["task"]["kind"] == "gauntlet" and job["outcome"]]
        for task, outcome in ((job["task"], job["outcome"]) for job in judged):
            found = task["game"], task["candidate"], outcome["result"]
            if found == (body.game, body.candidate, body.evidence):
                rows = [row for row in outcome["rows"] if row["opponent"] == "heuristic" and any(row["blocks"])]
                learner["baselines"] = [{"opponent": row["sha256"], "blocks": row["blocks"]} for row in rows]

    def crown(self, learner: Plain, net: str, *, kind: str, evidence: str | None) -> None:
        search = self.search_field()
        for job in self.finished.values():
            if job["task"].get("candidate") == net and job["outcome"] and job["outcome"]["result"] == evidence:
                search = {"search": 2} if "search" in job["task"] else {}
        elo = None  # only migrated states have ratings on the old scale
        reign = {"sha256": net, "seq": self.seq, "at": self.now, "kind": kind, "evidence": evidence, "elo": elo}
        tally(learner, f"promotion.{kind}" if kind != "rollback" else None)
        learner["reigns"] = [*learner["reigns"], {**reign, **search, "replaced": champion(learner)}][-LEAST["reigns"] :]
        for name in ("judged", "canaries", "canary_at", "seen", "job_games", "held", "baselines"):
            learner[name] = blank("")[name]

    def roll_back(self, body: asked.RollBack) -> None:
        learner = self.learners[body.game]
        require(champion(learner) == body.expected != body.to)
        require(body.to in {reign["sha256"] for reign in learner["reigns"]})
        self.net(learner, body.expected, status="rolled back")
        self.net(learner, body.to, status="promoted")
        block(learner, body.expected, unblock=body.to)
        if learner["current"] == body.expected:
            learner["current"] = body.to
        row = {"from_sha256": body.expected, "to_sha256": body.to, "seq": self.seq, "at": self.now}
        row |= {"trigger": body.trigger, "metrics": plain(body)["metrics"]}
        learner["rollbacks"] = [*learner["rollbacks"], row][-LEAST["rollbacks"] :]
        self.crown(learner, body.to, kind="rollback", evidence=None)
        tally(learner, f"rollback.{body.trigger}")

    def set_sync_strategy(self, body: asked.SetSyncStrategy) -> None:
        self.learners[body.game]["sync_override"] = {"sha256": body.sha256, "strategy": body.strategy}

    def change_settings(self, body: asked.ChangeSettings) -> None:
        require(body.expected == self.revision)
        self.revision += 1
        for key in body.unset:
            self.settings.pop(key, None)
        self.settings.update(body.values)

    def set_baseline(self, body: asked.SetBaseline) -> None:
        learner = self.learners[body.game]
        require(body.sha256 in learner["nets"])
        self.net(learner, body.sha256, user_baseline={"elo": body.baseline.elo})

    def label_net(self, body: asked.LabelNet) -> None:
        nets = self.learners[body.game]["nets"]
        require(body.sha256 in nets)
        others = [net for game in self.learners.values() for key, net in game["nets"].items() if key != body.sha256]
        require(not body.name or all(net.get("name") != body.name for net in others))
        for field, text in (("name", body.name), ("note", body.note)):
            if text:
                nets[body.sha256][field] = text
            elif text is not None:
                nets[body.sha256].pop(field, None)
        self.net(self.learners[body.game], body.sha256)

    def hold_rollbacks(self, body: asked.SuspendAutoRollbacks) -> None:
        learner = self.learners[body.game]
        require(learner["held"] != body.reason)
        learner["held"] = body.reason


def game_in(task: Plain) -> str:
    return task.get("training", task)["game"]


def blank(game: str) -> Plain:
    """A configuration of which nothing is known."""
    return {
        "game": game, "nets": {}, "current": None, "reigns": [], "judged": 0, "blocked": {}, "data": {},
        "trained_rows": 0, "trained_games": 0, "trained_at": None, "baselines": [], "seen": [], "job_games": [],
        "canaries": 0, "canary_at": None, "rollbacks": [], "held": "", "ratings": [], "rated_at": None,
        "tally": {},
    }  # fmt: skip


def tally(learner: Plain, name: str | None) -> None:
    if name is not None:
        learner["tally"][name] = learner["tally"].get(name, 0) + 1


def champion(learner: Plain) -> str | None:
    return learner["reigns"][-1]["sha256"] if learner["reigns"] else None


def anchors(learner: Plain) -> list[str]:
    """Former champions, the latest first, without the blocked ones."""
    names = dict.fromkeys(reign["sha256"] for reign in reversed(learner["reigns"]))
    return [name for name in names if name != champion(learner) and name not in learner["blocked"]]


def block(learner: Plain, net: str, *, unblock: str) -> None:
    learner["blocked"].pop(unblock, None)
    learner["blocked"].setdefault(net, None)
    forget(learner["blocked"], LEAST["blocked"])


def forget(table: dict[str, Any], most: int) -> None:
    """The oldest entries go."""
    for name in list(table)[: max(0, len(table) - most)]:
        del table[name]


def plain(record: Any) -> Plain:
    """A record as dicts and lists, without the texts for people and without seeds."""
    return json.loads(record.model_dump_json(), object_hook=bare)


def bare(fields: Plain) -> Plain:
    for name in WITHOUT:
        fields.pop(name, None)
    return fields


def shown(record: Any) -> Plain:
    """The same as `plain`, but shared and not to be changed. A command leaves most records as they are."""
    return parse_shared(record.model_dump_json())


@lru_cache(64)
def parse_shared(dump: str) -> Plain:
    return json.loads(dump, object_hook=bare)


def view_of_plain(cluster: PlainCluster) -> Plain:
    """Everything that the plain cluster knows; tables as lists, because their order decides what is forgotten."""
    learners = {
        game: {**it, "nets": list(it["nets"].items()), "blocked": list(it["blocked"])}
        for game, it in cluster.learners.items()
    }
    return {
        "seq": cluster.seq, "now": cluster.now, "halt": cluster.halted, "learners": learners,
        "cluster": cluster.cluster_id, "experiments": cluster.experiments,
        "settings": (cluster.revision, cluster.settings) if cluster.revision else None,
        "active": list(cluster.active.items()), "finished": list(cluster.finished.items()),
        "tokens": cluster.tokens, "former": cluster.former, "admin_token": cluster.admin_token,
        "members": cluster.members, "roles": cluster.roles, "voters": cluster.voters,
        "answers": [(client, number, *answer) for client, (number, answer) in cluster.responses.items()],
    }  # fmt: skip


def view_of(state: ClusterState) -> Plain:
    """The same of the real state."""
    learners = {}
    for game in GAMES:
        learner = dict(shown(state.learner(game)))
        learner.pop("history", None)  # no command depends on it; see learning/test_training_curves.py
        spans = learner.pop("game_spans", ())
        assert sum(span["games"] for span in spans) == state.learner(game).total_data.games
        learners[game] = {**learner, "nets": list(learner["nets"].items()), "blocked": list(learner["blocked"])}
    jobs, answered = shown(state.jobs), state.answered.items()
    return {
        "seq": state.seq, "now": state.now, "halt": state.halt and plain(state.halt), "learners": learners,
        "cluster": state.cluster_id, "experiments": view_experiments(state),
        "settings": state.settings and (state.settings.revision, state.settings.values),
        "active": list(jobs["active"].items()), "finished": list(jobs["finished"].items()),
        "tokens": {name: plain(token) for name, token in (state.invitations | state.view_tokens).items()},
        "former": state.former_members, "admin_token": state.admin_token and plain(state.admin_token),
        "members": {name: shown(it) for name, it in state.members.items()},
        "roles": {name: shown(it) for name, it in state.roles.items()}, "voters": list(state.voters),
        "answers": [(it, at.sequence, at.result.accepted, at.result.seq, at.result.job) for it, at in answered],
    }  # fmt: skip
