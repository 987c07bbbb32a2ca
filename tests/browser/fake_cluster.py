"""Prepared answers of a cluster with any number of machines: what a node would say to the dashboard."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Literal, get_args

from pydantic import BaseModel

from managers.cluster.download_reports import PendingNetDownload
from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.usage_records import GpuEfficiency, MachineUsage, UsageSample
from managers.events.records import ActivityLine, EventRow, Importance
from managers.jobs.log_tails import LogTail
from managers.rental.cost_report import CostReport, MachineCosts, MachineTypeCosts
from managers.rental.ledger import RentalPhase
from managers.report.diagnostics.advice_records import Advice, AdviceRow, Headline, RemedyButton
from managers.report.diagnostics.advice_records import RemedyButton as Button
from managers.report.explanations import describe_gpu_efficiency
from managers.report.learning.live_curves import CurveSample, HeuristicWinRatePoint, LiveCurves, TrainingPoint
from managers.report.learning.records import ChampionPeriodRow, GateAblation, GateMatchup, ModelRow, NetAncestor
from managers.report.status_lists import SlowdownCause, WaitReasonRow
from managers.report.status_records import (
    CandidateStage,
    ChampionStatus,
    GameStatus,
    JobStatusRow,
    NetInstallStatus,
    NodeRow,
    NodeStatus,
    PredictedMilestone,
)  # fmt: skip
from managers.report.summary.builder import build_summary
from managers.state.records.learners import NetStatus
from p2p.api.schemas.responses import (
    ClusterUsageResponse,
    EventsResponse,
    GauntletReportResponse,
    JobLogResponse,
    JobResponse,
    JobsResponse,
    LineageResponse,
    LogTailsResponse,
    LossCurvePoint,
    LossCurveResponse,
    ModelsResponse,
    NodesResponse,
    NodeUsageResponse,
    NodeUsageRow,
    WhoAmIResponse,
)  # fmt: skip
from ringrift_core.config.rental_section import RentalPlan
from tests.support.builders.champion_ratings import RESULT
from tests.support.builders.nights import Night
from tests.support.builders.run_history import build_example_curves
from tests.support.nodes.fake_facade import FakeFacade

HOUR_S, DAY_S = 3600.0, 86400.0
GAMES = ("hex8_2p", "square8_2p", "square19_2p")
PAUSED = 8  # the machine that its owner has paused
KINDS = (  # hardware, how many of 50, games per hour
    ("AMD EPYC 7763, 16 cores, RTX 4090", 18, 2150),
    ("Intel Xeon 6338, 16 cores, RTX 3090", 17, 1240),
    ("AMD EPYC 9354, 32 cores, L40S", 4, 2600),
    ("AMD Ryzen 7950X, 16 cores", 6, 310),
    ("Apple M3, 8 cores", 3, 260),
    ("AMD Ryzen 5800X, 8 cores, RTX 3060", 2, 690),
)
FLEET = [kind for kind in KINDS for _ in range(kind[1])]
HEAT = ("heat", "91 °C for 2 hours: it slows itself down; others of its kind have 71 °C", 0.38)
CAUSES = {  # by number of the machine in each 50: kind, text, share of its speed
    6: HEAT,
    19: ("twin", "runs on the same machine as node-021: together they offer 32 cores, it has 16", 0.5),
    20: ("twin", "runs on the same machine as node-020: together they offer 32 cores, it has 16", 0.5),
    24: ("disk", "its disk takes 6 MB/s: finished games wait 40 % of the time", 0.61),
    27: ("silent", "no contact for 14 minutes", 0.0),
    41: ("quota", "may use 8 of its 16 cores", 0.51),
    49: ("clock", "its clock is 94 seconds behind the leader's: correct it (timedatectl set-ntp true)", 0.97),
}
NO_NET = GateAblation(
    opponent="no_net", label="the search without a net", games=50, wins=40, share=0.8, low=0.67, high=0.89,
    threshold=0.6, outcome="passed",
)  # fmt: skip
CHAMPIONS = {  # hours before, Elo, margin
    "hex8_2p": (
        (22.6, 1301, 29), (17.9, 1348, 27), (13.2, 1391, 26), (8.8, 1422, 24), (3.9, 1455, 23), (0.33, 1482, 21),
    ),
    "square8_2p": ((20.1, 1244, 31), (14.1, 1311, 28), (9.7, 1352, 27), (2.4, 1397, 25)),
    "square19_2p": ((19.0, 1218, 38), (9.1, 1263, 33)),
}  # fmt: skip
FAILED = {  # candidates that did not pass
    "hex8_2p": ((20.4, 1288, 30), (15.6, 1352, 28), (10.9, 1379, 27), (6.1, 1431, 26), (2.0, 1449, 25)),
    "square8_2p": ((17.2, 1262, 32), (11.8, 1318, 29), (6.4, 1360, 28), (4.5, 1349, 27)),
    "square19_2p": ((13.8, 1226, 37), (7.6, 1251, 35), (6.0, 1270, 36), (4.3, 1240, 34), (2.6, 1259, 33)),
}
STEPS = {
    "hex8_2p": CandidateStage(number=0, share=0.39, text="3,120 of 8,000 new games."),
    "square8_2p": CandidateStage(number=2, share=0.52, text="Testing v5: won 222 of 412 games against champion"),
    "square19_2p": CandidateStage(number=1, share=0.61, text="Training a candidate: step 3660 of 6000"),
}
VERDICTS = {"hex8_2p": (1.1, 1.9, 0.58), "square8_2p": (0.2, 0.7, 0.71)}  # hours from now, chance to pass
GATE = (  # opponent, share, its 95 %, what it must exceed, games
    ("random", 0.985, 0.962, 0.995, 0.85, 114),
    ("heuristic", 0.792, 0.741, 0.836, 0.6, 242),
    ("champion", 0.553, 0.521, 0.585, 0.5, 1010),
    ("anchor", 0.71, 0.65, 0.77, 0.45, 196),
)
EVENTS: tuple[tuple[str, Importance, str], ...] = (
    ("WORK_COMPLETED", "step", "selfplay of 64 games on node-007 succeeded"),
    ("MODEL_PROMOTED", "outcome", "hex8_2p has a new champion: v6, Elo 1482 ± 21"),
    ("WORK_LOST", "trouble", "node-028 is not responding; its selfplay went to node-004"),
    ("MODEL_PROMOTION_FAILED", "outcome", "square19_2p: candidate 7 did not pass: 48 % ± 3 against v2"),
)
FILTERS = ("kind", "game", "node")
SEED = 866_630_545_622_727_277  # more digits than a number of JavaScript has
State = Literal["fine", "empty", "failing", "split"]  # failing: all but the session; split: without a majority
Query = Mapping[str, str]
EFFICIENCY = GpuEfficiency(
    period_s=1800, gpu_hours=4.5, share=0.61, wasted={"uncounted": 0.28, "starting": 0.08, "idle": 0.03},
    bottleneck="uncounted", needs_attention=True,
)  # fmt: skip


def digest(game: str, number: int) -> str:
    """The SHA-256 of a net."""
    return f"{GAMES.index(game) + 1:x}{number:03x}9c4107ae55d2".ljust(64, "0")


@dataclass
class FakeCluster:
    """What the server answers."""

    machines: int = 50
    state: State = "fine"
    games: Sequence[str] = GAMES
    may: Sequence[str] = ("look", "play", "change")
    stranger: str = ""  # stands in names and reasons that come from others
    now: float = 0.0
    began: int = 0  # of the curves, which stay as they were first asked for
    orders: list[str] = field(default_factory=list)
    status_fields: dict[str, object] = field(default_factory=dict)  # they replace the prepared ones

    @property
    def is_empty(self) -> bool:
        """Whether there is no champion yet."""
        return self.state == "empty"

    def answer(self, path: str, query: Query) -> BaseModel | None:
        """The answer to a GET request; None if there is none."""
        first, *rest = path.strip("/").split("/")
        answer = getattr(self, f"on_{'_'.join([first, *rest[1:2]])}".replace("-", "_"), None)
        if answer is None or (self.state == "failing" and first != "session"):
            return None
        found: BaseModel | None = answer(rest[0] if rest else "", query)
        return found

    def on_session(self, _name: str, _query: Query) -> BaseModel:
        """Who asks."""
        principal = "admin" if "change" in self.may else "observer" if self.may else "nobody"
        return WhoAmIResponse(principal=principal, may=tuple(self.may))

    def on_advice(self, _name: str, _query: Query) -> BaseModel:
        """The headline and three troubles."""
        if self.is_empty:
            text = "No champion yet. hex8_2p: 212 of 400 first games are played."
            head = Headline(id="beginning", level="quiet", text=text, second="The first can be there in 10 minutes.")
            return Advice(at=self.now, headline=head, advice=(), more=0)
        head = Headline(
            id="stronger", level="news", text="hex8_2p and square8_2p improved in the last 6 hours.",
            second="square19_2p has not for 9 hours.",
        )  # fmt: skip
        if self.state == "split":
            text = "No majority: 2 of 5 voters responding."
            head = Headline(id="majority", level="bad", text=text, second="Selfplay goes on, nothing is promoted.")
        troubles = (
            AdviceRow(
                id="still", level="bad", cost="a third of all games", game="square19_2p",
                text="square19_2p is not improving: five candidates in a row did not beat v2." + self.stranger,
                why="Each game has been used 3.9 times; the limit is 4. It needs new games, not more training.",
                remedy=Button(label="View models", view="models/square19_2p"),
            ),
            AdviceRow(
                id="slow", level="warn", text="Seven machines are slower than they should be.",
                cost="6,100 games per hour",
                why="Causes: heat, a CPU quota, a slow disk, and two nodes on one machine.",
                remedy=Button(label="View machines", view="machines"),
            ),
            AdviceRow(
                id="silent", level="warn", text="node-028 is not responding.", cost="1,240 games per hour",
                why="Its selfplay job was moved to node-004.", node="node-028",
                remedy=Button(label="Remove node-028", method="POST", path="/admin/nodes/node-028/remove", body={}),
            ),
        )  # fmt: skip
        return Advice(at=self.now, headline=head, advice=troubles, more=0)

    def on_summary(self, _name: str, query: Query) -> BaseModel:
        """The summary of a night in which these games gained, unless the cluster is empty."""
        night = Night(self.now)
        for game in self.games:
            if self.is_empty:
                night.add_net(game, 1, NetStatus.CANDIDATE)
            else:
                night.promote(game, 1, wins=30)
                night.promote(game, 8, wins=RESULT.wins)
        night.spend(21.5, machines=2)
        night.ledger = None if self.is_empty else night.ledger.model_copy(update={"allowance": None})
        return build_summary(night.inputs(), query.get("period", "budget"))

    # ---- status ----

    def on_status(self, _name: str, _query: Query) -> BaseModel:
        """The status of node-004."""
        status = plain_status()
        nodes = tuple(name_of(number) for number in range(min(self.machines, 60)))
        awaited = {node: PendingNetDownload(share=0.4) for node in nodes[:1]}
        where = NetInstallStatus(nodes=nodes[1:], missing=nodes[:1], awaited=awaited)
        spread = {digest(game, len(CHAMPIONS[game])): where for game in GAMES}
        recent = [self._outcome(number) for number in range(0 if self.is_empty else 9)]
        found = {
            "node_id": "node-004",
            "at": self.now,
            "alive_hosts": ("10.0.0.5:8770", "10.0.0.6:8770"),
            "games": tuple(self._game(game, status.games[0]) for game in self.games),
            "model_distribution": {} if self.is_empty else spread,
            "waits": (WaitReasonRow(game="hex8_2p", what="training", why="3,120 of 8,000 new games"),),
            "recent": tuple(recent),
            "gpu_efficiency": None if self.is_empty else describe_gpu_efficiency(EFFICIENCY),
        }
        return NodeStatus.model_validate({**dict(status), **found, **self.status_fields})

    def _game(self, game: str, base: GameStatus) -> GameStatus:
        like = GAMES[self.games.index(game) % len(GAMES)]
        number = len(CHAMPIONS[like])
        hours, elo, margin = CHAMPIONS[like][-1]
        champion = ChampionStatus(
            sha256=digest(like, number), version=number, kind="gate", since=self.now - hours * HOUR_S, reason="passed",
            elo=elo, elo_margin=margin, elo_at_start=elo, win_rates=(), previous=digest(like, number - 1),
            elo_scale="ladder", vs_bundled=RESULT,
        )  # fmt: skip
        milestones = ()
        if like in VERDICTS:
            low, high, chance = VERDICTS[like]
            milestones = (
                PredictedMilestone(
                    what="verdict", text="a verdict on the next candidate", in_s=low * HOUR_S, in_s_low=low * HOUR_S,
                    in_s_high=high * HOUR_S, chance=chance,
                ),
            )  # fmt: skip
        return base.model_copy(
            update={
                "bundled_elo": elo + 85,
                "game": game, "champion": None if self.is_empty else champion, "games_per_h": 12900.0,
                "step": STEPS[like], "milestones": milestones, "games": 2000, "unsaved_games": 100,
            }
        )  # fmt: skip

    def _outcome(self, number: int) -> ActivityLine:
        text = (EVENTS[1], EVENTS[3])[number % 2][2] + self.stranger
        at = self.now - (9 - number) * 2800
        return ActivityLine(at=at, event="champion_promoted", game=GAMES[0], weight="outcome", text=text)

    def on_curves(self, game: str, query: Query) -> BaseModel:
        """Ten minutes of games, and unless the cluster is empty a training and a gauntlet."""
        if game:
            return build_example_curves(0 if self.is_empty else 12)
        self.began = self.began or int(self.now) - 600
        began, count = self.began, 10 if self.is_empty else 60
        samples = tuple(
            CurveSample(
                at=began + 10 * it, games=35 * it, games_per_h=12_600 + it % 7 * 100 if it else None,
                loss=2 + 9 / (it - 15) if 20 <= it < 45 else None, heuristic_share=0.8 if 50 <= it < 56 else None,
            )
            for it in range(count)
        )  # fmt: skip
        net = digest(query["game"], 6)
        trained = TrainingPoint(at=began + 450, sha256=net, version=6, games=700, queued_at=began + 190, loss=2.4)
        tested = HeuristicWinRatePoint(at=began + 560, sha256=net, version=6, share=0.792, low=0.741, high=0.836)
        return LiveCurves(
            game=query["game"], samples=samples, trainings=() if self.is_empty else (trained,),
            gauntlets=() if self.is_empty else (tested,), heuristic_needed=0.6,
        )  # fmt: skip

    # ---- machines ----

    def on_nodes(self, _name: str, query: Query) -> BaseModel:
        """All machines."""
        nodes = tuple(self._node(number) for number in range(self.machines))
        kinds = [cause.kind for node in nodes for cause in node.causes]
        return NodesResponse(
            nodes=nodes[: int(query.get("limit", "9999"))],
            total=len(nodes),
            causes={kind: kinds.count(kind) for kind in kinds},
            expected_per_h=sum(node.expected_per_h or 0 for node in nodes),
            games_per_h=sum(node.games_per_h or 0 for node in nodes),
        )

    def on_usage(self, _name: str, _query: Query) -> BaseModel:
        """The same hour on all machines."""
        minutes = min(60, 10_000 // max(1, self.machines))
        recent = {"cpu": [60 + minute * 7 % 30 for minute in range(minutes)], "gpu": [95, 90, None, 10, 97]}
        roles = dict(enumerate(("voter", "leader", "voter")))
        now = MachineUsage(cpu=83, memory=41, disk=67, gpu=97)
        nodes = {
            name_of(number): NodeUsageRow(
                role=roles.get(number, "rented"), jobs={"selfplay": 2}, now=now, recent=recent
            )
            for number in range(self.machines)
        }
        return ClusterUsageResponse(nodes=nodes, recent_minutes=minutes, mean=self.on_nodes_usage("", {"hours": "6"}))

    def on_nodes_usage(self, _name: str, query: Query) -> NodeUsageResponse:
        """A disk that fills up, and one outage."""
        step_s = 60 * int(query["hours"])
        samples = (
            UsageSample(at=self.now - ago * step_s, cpu=83 - ago % 9, memory=41, disk=67 - ago, gpu=97 - ago % 4)
            for ago in reversed(range(60))
            if not 20 < ago < 30
        )
        return NodeUsageResponse(samples=tuple(samples), step_s=step_s)

    def _node(self, number: int) -> NodeRow:
        hardware, _, expected = FLEET[number % len(FLEET)]
        cause = CAUSES.get(number % 50) if self.machines > 3 else HEAT if number == 2 else None
        share = cause[2] if cause else 0.95 + number * 7 % 9 / 100
        name = name_of(number)
        remove = RemedyButton(label="Remove", method="POST", path=f"/admin/nodes/{name}/remove", body={})
        causes = ()
        if cause:
            remedy = remove if cause[0] == "silent" else None
            causes = (SlowdownCause(kind=cause[0], text=cause[1] + self.stranger, value=1.0, remedy=remedy),)
        elif number == PAUSED:
            resume = RemedyButton(label="Resume", method="POST", path=f"/admin/nodes/{name}/resume", body={})
            causes = (SlowdownCause(kind="work", text="paused for its owner", remedy=resume),)
        return NodeRow(
            node_id=name, self=number == 3, session=1, cores=16, gpus=1, memory_bytes=1 << 36, alive=share > 0,
            draining=False, joined_at=self.now - DAY_S, public_key="", versions=OWN_VERSIONS, voter=number < 3,
            addresses=(f"10.0.0.{number % 250 + 1}:8770",), heard_ago_s=1.0 if share else 840.0, hardware=hardware,
            games_per_h=round(expected * share), expected_per_h=expected, speed=share, causes=causes, health="ok",
        )  # fmt: skip

    def on_costs(self, _name: str, _query: Query) -> BaseModel:
        """A few rented machines."""
        if self.is_empty:
            return CostReport()
        kinds = (("vast, 1x RTX 4090", 18.4, 61_200, 2.1), ("runpod, 1x L40S" + self.stranger, 3.1, 4_100, None))
        return CostReport(
            node="node-004", plan=RentalPlan(budget_dollars=40), dollars=21.5, dollars_per_hour=3.1,
            dollars_per_day=74.4, lasts_h=5.9, waits="No job waits for a machine.", nothing_left=False,
            troubles=("runpod: takes no orders: no money",),
            machines=tuple(
                MachineCosts(
                    name=f"rr-{number}", node=f"guest.{number}", provider="vast", kind=kinds[0][0],
                    phase=RentalPhase.JOINED if number else RentalPhase.DRAINING, dollars_per_hour=0.31,
                    dollars=1.7 * number, games=9_000, why="" if number else "it has been idle for 15 minutes",
                )
                for number in range(10)
            ),
            kinds=tuple(
                MachineTypeCosts(kind=kind, hours=50, dollars=spent, games=games, games_per_dollar=games / spent,
                          elo_per_dollar=gained)
                for kind, spent, games, gained in kinds
            ),
        )  # fmt: skip

    # ---- jobs ----

    def on_jobs(self, name: str, query: Query) -> BaseModel | None:
        """Jobs, or one of them."""
        if name:
            return self._detail(name)
        found = [] if self.is_empty else self._ended() if query.get("status") == "ended" else self._active()
        if "model" in query:
            found = [it for it in self._ended() if it.net == query["model"]]
        jobs = tuple(it for it in found if all(query.get(name) in {None, getattr(it, name)} for name in FILTERS))
        return JobsResponse(jobs=jobs, total=len(jobs))

    def _active(self) -> list[JobStatusRow]:
        selfplay = [
            job("selfplay", GAMES[it % 3], f"s{it}", self.now - 7 * HOUR_S, node=name_of(it), progress="1,204 games")
            for it in range(min(self.machines, 200))
        ]
        measured = {"share": 0.7, "per_s": 1.7, "left_s": 1050.0, "left_s_low": 840.0, "left_s_high": 1580.0}
        return [
            job(
                "training", "square8_2p", "t1", self.now - 2460, node="node-020", progress="step 4,210 of 6,000"
            ).model_copy(update=measured),
            job("gauntlet", "square8_2p", "g1", self.now - 1080, node="node-011", progress="412 games: 54 % ± 4"),
            *selfplay,
            job("training", "hex8_2p", "t2", self.now - 60, status="queued", reason="3,120 of 8,000 new games"),
            job("canary", "hex8_2p", "c1", self.now - 90, status="queued", reason="a core is free in about 2 minutes"),
        ]

    def _ended(self) -> list[JobStatusRow]:
        """Jobs that began hours ago; the gauntlet of the champion has just ended."""
        found = (("gauntlet", "g3", 6, 300), ("training", "t3", 6, 2 * HOUR_S), ("training", "t4", 5, 3 * HOUR_S))
        return [
            job(kind, "hex8_2p", name, self.now - 4 * HOUR_S, status="succeeded", node="node-011").model_copy(
                update={"ended_at": self.now - ago_s, "net": digest("hex8_2p", version)}
            )
            for kind, name, version, ago_s in found
        ]

    def _detail(self, name: str) -> BaseModel | None:
        found = next((it for it in [*self._active(), *self._ended()] if it.id == name), None)
        if found is None:
            return None
        claimed = {"type": "WORK_CLAIMED", "weight": "step", "text": f"{name} was assigned to node-020"}
        event = self._build_event(1).model_copy(update=claimed)
        return JobResponse(
            **dict(found), priority=1, cores=4, attempts_max=3, losses=1, fence=7, spec={}, outcome=None,
            history=(event,), why="runs on node-020, the fastest that was free",
        )  # fmt: skip

    def on_jobs_log(self, _name: str, query: Query) -> BaseModel:
        """A log that does not grow."""
        lines = [f"04:37:{second:02}  step {4000 + second}  loss 2.081" + self.stranger for second in range(60)]
        return JobLogResponse(lines=() if "from" in query else tuple(lines), next=4000, ended=False, node="node-020")

    def on_jobs_log_tails(self, _name: str, _query: Query) -> BaseModel:
        """One failed attempt."""
        lines = ("RuntimeError: CUDA error" + self.stranger,)
        tail = LogTail(fence=3, lines=lines, end=25, failure="exit code 1", node="node-009", saved_at=self.now)
        return LogTailsResponse(tails=(tail,))

    def on_jobs_curve(self, _name: str, _query: Query) -> BaseModel:
        """The losses of a training."""
        steps = range(10, 4210, 20)
        points = [(step, {"total": 2 + 1.5 / (1 + step / 400), "policy": 1.4, "value": 0.5}) for step in steps]
        rows = tuple(LossCurvePoint(step=step, at=self.now, loss=loss, rows_per_s=1930.0) for step, loss in points)
        return LossCurveResponse(points=rows, steps=6000)

    # ---- nets ----

    def on_models(self, name: str, _query: Query) -> BaseModel | None:
        """Nets, or one of them."""
        rows = () if self.is_empty else tuple(row for game in GAMES for row in self._nets(game))
        return next((row for row in rows if row.sha256.startswith(name)), None) if name else ModelsResponse(models=rows)

    def _nets(self, game: str) -> list[ModelRow]:
        begins = [self.now - hours * HOUR_S for hours, _, _ in CHAMPIONS[game]]
        reigns = [ChampionPeriodRow(since=at, until=end) for at, end in zip(begins, [*begins[1:], None], strict=True)]
        champions = enumerate(zip(CHAMPIONS[game], reigns, strict=True), 1)
        rows = [net(game, number, reign.since, elo, reign) for number, ((_, *elo), reign) in champions]
        for number, (hours, *elo) in enumerate(FAILED[game], 100):
            rows.append(net(game, number, self.now - hours * HOUR_S, elo))
        return sorted(rows, key=lambda row: -row.at)

    def on_models_gate(self, name: str, _query: Query) -> BaseModel | None:
        """The gauntlet of a champion."""
        found = self.on_models(name, {})
        if not isinstance(found, ModelRow) or not found.reigns:
            return None
        old = digest(found.game, (found.version or 1) - 1)
        rows = tuple(
            GateMatchup(
                opponent=who, sha256=old if who == "champion" else "f" * 64, games=games, wins=int(games * share),
                share=share, low=low, high=high, threshold=limit, outcome="passed",
            )
            for who, share, low, high, limit, games in GATE[: 2 if found.version == 1 else None]
        )  # fmt: skip
        return GauntletReportResponse(
            sha256=found.sha256, game=found.game, version=found.version, outcome="passed", at=found.at, rows=rows,
            reason="passed all four opponents", ablations=(NO_NET,) if found.version == 1 else (),
        )  # fmt: skip

    def on_models_lineage(self, name: str, _query: Query) -> BaseModel | None:
        """A net and the champions before it."""
        found = self.on_models(name, {})
        if not isinstance(found, ModelRow):
            return None
        return LineageResponse(
            nets=tuple(
                NetAncestor(
                    sha256=digest(found.game, it), version=it, game=found.game, steps=6000, games=48210, rows=1_904_000,
                    shards=96, seed=SEED, rules="afb2fb8b" * 8, at=self.now - (9 - it) * HOUR_S,
                )
                for it in range(found.version or 1, 0, -1)
            )
        )  # fmt: skip

    # ---- events ----

    def on_events(self, _name: str, query: Query) -> BaseModel:
        """Forty events."""
        wanted = query.get("weight", ",".join(get_args(Importance))).split(",")
        end = 0 if self.is_empty else 40
        some = [self._build_event(number) for number in range(int(query.get("since", 0)), end)]
        some = [event for event in some if event.type in query.get("types", event.type).split(",")]
        return EventsResponse(events=tuple(it for it in some if it.weight in wanted), next=str(end), gap=False)

    def _build_event(self, number: int) -> EventRow:
        kind, weight, text = EVENTS[number % 4 if number % 5 else 0]
        at = self.now - max(0, 40 - number) * 1100
        return EventRow(
            seq=number, type=kind, timestamp=at, source="node-001", event_id=f"{number}.0",
            payload={"config_key": "hex8_2p"}, weight=weight, text=text + self.stranger,
        )  # fmt: skip


@cache
def plain_status() -> NodeStatus:
    """The status of a node that has just begun."""
    return FakeFacade().status


def name_of(number: int) -> str:
    """The name of a machine."""
    return f"node-{number + 1:03}"


def job(
    kind: str, game: str, name: str, at: float, *, node: str | None = None, status: str = "running",
    progress: str = "", reason: str = "",
) -> JobStatusRow:  # fmt: skip
    """A row of `/jobs`."""
    started = None if status == "queued" else at
    return JobStatusRow(
        id=f"{kind}-{game}-{name}", kind=kind, game=game, status=status, node=node, queued_at=at, started_at=started,
        attempts=1, progress=progress, reason=reason, cpu_s=None, rss_bytes=None, silent_s=started and 1.0,
    )  # fmt: skip


def net(game: str, number: int, at: float, elo: Sequence[float], reign: ChampionPeriodRow | None = None) -> ModelRow:
    """A net; without a reign it did not pass."""
    is_champion = reign is not None and reign.until is None
    return ModelRow(
        game=game, version=number if reign else None, sha256=digest(game, number), reason="", at=at - 900,
        status="promoted" if reign else "not passed", role="champion" if is_champion else None, elo=elo[0],
        elo_margin=elo[1], size_bytes=9 << 20, arch="res8x96", parent=None, path=None, reigns=(reign,) if reign else (),
        elo_scale="ladder", vs_bundled=RESULT if reign else None,
    )  # fmt: skip
