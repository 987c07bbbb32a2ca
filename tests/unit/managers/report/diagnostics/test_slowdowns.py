"""What machines should play, and why they play less."""

import pytest

from managers.cluster.game_rates import NodeThroughput
from managers.cluster.hardware_reports import (
    OWN_VERSIONS,
    GpuReport,
    MachineReport,
    NodeVersions,
)
from managers.cluster.heartbeat_table import DUPLICATE_NODE, NodeReport, NodesSnapshot
from managers.deciders.decision import wait_condition
from managers.report.cluster_status import build_node_rows
from managers.report.diagnostics.advice import MachineAnalysis
from managers.report.diagnostics.slowdowns import (
    SlowdownInputs,
    analyze_machines,
    expected_games_per_h,
    summarize_gpu_models,
)
from managers.report.status_records import NodeRow
from managers.runtime.condition import Condition
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    MEMORY_PRESSURE,
    PAUSED,
    PREEMPTED,
    RULES_DIFFER,
    unschedulable_condition,
)
from managers.state.commands import Assign, Drain, Enqueue, HaltAll, Join, MarkJobStarted
from tests.support.builders.cluster_state import GAME, START, selfplay, single_node, training
from tests.support.builders.statuses import build_advice_rows, node_row, status
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_job,
    make_member,
    make_play,
    make_run,
    make_state,
)

LATER_S = 1000.0


class Fleet:
    """Machines that play, each a selfplay job on all cores, and what is known of them."""

    def __init__(self, **cores: int) -> None:
        self.loop = single_node()
        self.seen: dict[str, dict[str, object]] = {}
        self.silent: dict[str, str] = {}
        self.waits: tuple[Condition, ...] = ()
        self.rates: dict[str, float] = {}
        self.machines: dict[str, MachineReport] = {}
        self.reports: dict[str, dict[str, object]] = {}
        for node, count in cores.items():
            self.loop.do(Join(node=node, session=1, cores=count))
            self.machines[node] = MachineReport(processor="EPYC", cores=64, boot_id=node)
            self.rates[node] = 100.0 * count
            self.give(node, count)

    def give(self, node: str, cores: int, *, trains: bool = False) -> None:
        """A job on some cores of a machine."""
        task = training() if trains else selfplay()
        job = self.loop.do(Enqueue(task=task, priority=50, cores=cores)).job
        assert job is not None
        fence = self.loop.do(Assign(job=job, node=node, session=1)).seq
        self.loop.do(MarkJobStarted(job=job, fence=fence))

    def analyze(self) -> MachineAnalysis:
        state = self.loop.state
        plain = NodeReport(session=1, versions=OWN_VERSIONS)
        reports = {
            node: plain.model_copy(update={"machine": self.machines.get(node), **self.reports.get(node, {})})
            for node in state.members
        }
        outputs = {node: NodeThroughput(rate) for node, rate in self.rates.items()}
        seen = NodesSnapshot(reports=reports, outputs=outputs, **self.seen)  # type: ignore[arg-type]
        place = SlowdownInputs(state, seen, self.loop.now + LATER_S, self.waits)
        return analyze_machines(build_node_rows(state, "here", self.silent, OWN_VERSIONS, seen), place)

    def rows(self) -> dict[str, NodeRow]:
        return {row.node_id: row for row in self.analyze().rows}

    def cause(self, node: str) -> tuple[str, str]:
        (cause,) = self.rows()[node].causes
        return cause.kind, cause.text


def lacking(condition_type: str, text: str) -> MachineReport:
    return MachineReport(processor="EPYC", cores=64, conditions=(Condition(type=condition_type, message=text),))


def test_alike_machines_show_what_each_should_play():
    fleet = Fleet(a=8, b=8, c=8, d=16)
    fleet.rates |= {"a": 500.0, "d": 900.0}
    rows = fleet.rows()
    assert {node: rows[node].expected_per_h for node in "abcd"} == {"a": 800, "b": 800, "c": 800, "d": 1600}
    assert rows["a"].hardware == "EPYC, 8 cores"
    assert rows["a"].causes == (), "nothing proves why it is slower"


def test_slow_machines_are_named_with_what_they_cost():
    fleet = Fleet(a=8, b=8, c=8, d=8)
    assert fleet.analyze().slow == ()
    fleet.machines["a"] = lacking("Overheating", "91 °C for 2 hours: it slows itself down")
    fleet.machines["b"] = lacking("Overheating", "90 °C")
    fleet.rates |= {"a": 300.0}
    (line,) = build_advice_rows(status(), fleet.analyze())
    assert (line.cost, line.node) == ("500 games per hour", "a"), "b is hot, but as fast as others"
    assert (line.text, line.why) == ("a is slower than it should be.", "91 °C for 2 hours: it slows itself down.")
    fleet.rates |= {"b": 500.0}
    (line,) = build_advice_rows(status(), fleet.analyze())
    assert line.text == "Two machines are slower than they should be."
    assert line.why == "a: 91 °C for 2 hours: it slows itself down; b: 90 °C."
    fleet.silent = {"a": "silent"}
    fleet.seen = {"unfit": {"b": unschedulable_condition(DISK_PRESSURE, "full")}}
    assert fleet.analyze().slow == (), "machines that get no jobs are not slow"


def test_a_machine_that_something_holds_back_is_no_measure_for_the_others():
    fleet = Fleet(a=8, b=8)
    fleet.rates["a"] = 100.0
    fleet.machines["a"] = lacking("Overheating", "GPU 0 is 91 °C hot")
    assert fleet.rows()["a"].expected_per_h == 800
    fleet.machines["b"] = lacking("Overheating", "GPU 0 is 92 °C hot")
    assert fleet.rows()["a"].expected_per_h is None, "nobody shows it any more"


def test_a_disk_that_will_be_full_later_is_named_and_costs_nothing_yet():
    fleet = Fleet(a=8, b=8)
    fleet.machines["b"] = lacking("DiskFilling", "no room for jobs in 7 h")
    rows = fleet.rows()
    assert ([it.kind for it in rows["b"].causes], rows["a"].expected_per_h) == (["disk"], 800)


def test_cores_that_train_play_nothing_and_that_is_no_fault():
    fleet = Fleet(a=8, b=8, c=8)
    fleet.loop.state = fleet.loop.state.model_copy(update={"jobs": type(fleet.loop.state.jobs)()})
    for node, trains in (("a", 4), ("b", 0), ("c", 0)):
        fleet.give(node, 8 - trains)
    fleet.give("a", 4, trains=True)
    fleet.rates["a"] = 400.0
    rows = fleet.rows()
    assert (rows["a"].expected_per_h, rows["b"].expected_per_h) == (400, 800)


def test_nothing_is_expected_of_a_machine_alone_or_in_a_drain():
    fleet = Fleet(a=8)
    assert fleet.rows()["a"].expected_per_h is None
    fleet.loop.do(Drain(node="a"))
    assert fleet.rows()["a"].expected_per_h == 0


def test_a_silent_machine_says_what_it_does_when_it_is_asked_and_can_be_removed():
    fleet = Fleet(a=8, b=8)
    fleet.silent = {"a": "silent for 900 s"}
    fleet.seen = {
        "heard_ago_s": {"a": 900.0},
        "probed": {"a": "http://10.0.0.7:8770/health cannot be reached: refused"},
    }
    (cause,) = fleet.rows()["a"].causes
    assert cause.text == "no contact for 15 minutes; http://10.0.0.7:8770/health cannot be reached: refused"
    assert (cause.kind, cause.value, cause.since) == ("silent", 900, fleet.loop.now + LATER_S - 900)
    assert cause.remedy is not None
    assert (cause.remedy.method, cause.remedy.path, cause.remedy.body) == ("POST", "/admin/nodes/a/remove", {})


def test_a_paused_machine_should_play_nothing_and_can_be_resumed():
    fleet = Fleet(a=8, b=8, c=8)
    fleet.seen = {
        "unfit": {
            "a": unschedulable_condition(PAUSED, "paused for its owner until 18:00"),
            "b": unschedulable_condition(PREEMPTED, "reclaimed"),
        }
    }
    rows = fleet.rows()
    assert [rows[node].expected_per_h for node in "ab"] == [0, 0]
    (paused,) = rows["a"].causes
    assert (paused.kind, paused.text) == ("work", "paused for its owner until 18:00")
    assert paused.remedy is not None
    assert (paused.remedy.path, rows["b"].causes) == ("/admin/nodes/a/resume", ())


def test_what_a_machine_notices_itself_is_passed_on_with_its_beginning():
    fleet = Fleet(a=8)
    fleet.machines["a"] = MachineReport(
        cores=64,
        conditions=(
            Condition(type="CpuThrottled", message="stopped", value=0.3, since=START + 30),
            Condition(type="NodeIdle", reason="Halted", message="only the leader may say this"),
        ),
    )
    fleet.reports = {"a": {"clock_ahead_s": 30.0}}
    (cause,) = fleet.rows()["a"].causes
    assert (cause.kind, cause.text, cause.value) == ("quota", "stopped", 0.3)
    assert cause.since == START


@pytest.mark.parametrize(("reason", "kind"), [(DISK_PRESSURE, "disk"), (MEMORY_PRESSURE, "memory")])
def test_the_reason_why_a_machine_takes_no_jobs_is_a_cause(reason: str, kind: str):
    fleet = Fleet(a=8)
    fleet.seen = {"unfit": {"a": unschedulable_condition(reason, "1.0 GB free")}}
    assert fleet.cause("a") == (kind, "1.0 GB free")


def test_a_wrong_clock_is_proven_by_how_far_it_is_off():
    fleet = Fleet(a=8, b=8)
    fleet.reports = {"a": {"clock_ahead_s": -150.0}, "b": {"clock_ahead_s": 59.0}}
    text = "its clock is 2 minutes behind the leader's: correct it (timedatectl set-ntp true)"
    assert fleet.cause("a") == ("clock", text)
    assert fleet.rows()["b"].causes == ()


def test_two_nodes_on_one_machine_are_twins_only_where_they_offer_more_than_it_has():
    fleet = Fleet(a=60, b=40, c=4)
    fleet.machines |= {node: MachineReport(cores=64, boot_id="x") for node in "abc"}
    text = "together they claim 104 cores, but the machine has 64; stop one of them, or set node.cores"
    assert fleet.cause("a") == ("twin", f"runs on the same machine as b and c: {text}")
    fleet.silent = {"b": "silent for 60 s"}
    assert fleet.rows()["a"].causes == (), "the other one may have ended"
    fleet.silent = {}
    fleet.machines |= {node: MachineReport(cores=104, boot_id="x") for node in "abc"}
    assert fleet.rows()["a"].causes == ()
    fleet.seen = {"unfit": {"a": DUPLICATE_NODE}}
    assert fleet.cause("a") == ("twin", DUPLICATE_NODE.summary)


def test_a_machine_that_others_cannot_call_names_them():
    fleet = Fleet(a=8, b=8, c=8)
    fleet.machines["b"] = MachineReport(cores=64, unreached={"a": "no route to host"})
    fleet.machines["c"] = MachineReport(cores=64, unreached={"a": "no route to host"})
    assert fleet.cause("a") == ("network", "b and c cannot reach it: no route to host")
    fleet.machines |= {"b": MachineReport(cores=64), "c": MachineReport(cores=64)}
    fleet.reports = {"a": {"round_trip_s": 2.5}}
    assert fleet.cause("a") == ("network", "its round trip to the leader takes 2.5 s")


def test_other_rules_are_a_matter_of_the_version():
    fleet = Fleet(a=8)
    fleet.reports = {
        "a": {"versions": NodeVersions(ringrift="0", protocol=OWN_VERSIONS.protocol, rules="f" * 64, python="3")}
    }
    fleet.seen = {"unfit": {"a": unschedulable_condition(RULES_DIFFER, "plays by other rules (ffff)", "update it")}}
    assert fleet.cause("a") == ("version", "plays by other rules (ffff): update it")


def test_a_machine_without_work_is_the_fault_of_the_cluster():
    fleet = Fleet(a=8)
    fleet.loop.do(Join(node="idle", session=1, cores=16))
    text = "no work is available: 16 of 16 cores are idle; "
    assert fleet.cause("idle") == ("work", f"{text}the queue is empty")
    fleet.waits = (
        wait_condition(GAME, "training", "few games"),
        wait_condition(GAME, "selfplay", "failed 3 times in a row"),
    )
    assert fleet.cause("idle") == ("work", f"{text}selfplay of {GAME} is paused: failed 3 times in a row")
    fleet.loop.do(HaltAll(by="admin", reason="the fan is loud"))
    (cause,) = fleet.rows()["idle"].causes
    assert cause.text == f"{text}the cluster was halted by admin: the fan is loud"
    assert cause.remedy is not None
    assert cause.remedy.path == "/admin/resume"


def test_alike_gpus_are_named_once():
    gpus = [
        GpuReport(index=it, name=name, uuid="", memory_bytes=1, memory_free_bytes=1, busy_percent=None, trouble="")
        for it, name in enumerate(["NVIDIA GeForce RTX 4090", "NVIDIA GeForce RTX 4090", "Tesla T4"])
    ]
    assert summarize_gpu_models(gpus) == ["2 x RTX 4090", "1 x T4"]


def analyze_node(*records, **fields):
    """Node a has four cores. No node has reported its processor or its boot id."""
    report = NodeReport(session=1, versions=OWN_VERSIONS, machine=MachineReport(cores=4))
    state = make_state(make_member(), make_member("b"), make_member("coordinator", 0), *records)
    inputs = SlowdownInputs(state, NodesSnapshot(reports=dict.fromkeys("ab", report)), START)
    return analyze_machines([node_row("a", **fields), node_row("b")], inputs).rows[0]


@pytest.mark.parametrize(
    ("records", "fields", "causes"),
    [
        ([], {"round_trip_s": 0.1}, ["the queue is empty"]),
        ([], {"round_trip_s": 2.0}, ["its round trip to the leader takes 2.0 s"]),
        ([], {"draining": True}, []),
        ([], {"unfit": "full", "unfit_reason": "DiskPressure"}, []),
        ([make_job(make_run())], {}, ["1 job waiting, but none can run on this machine"]),
        ([make_ended_job(make_run(), ago_s=5)], {}, []),
        ([make_job(make_play(), "a", ago_s=600)], {}, ["the queue is empty"]),
        ([make_job(make_play(), "a", ago_s=600, cores=3)], {}, []),
        ([make_job(make_play(), "a", status="leased", started_at=None)], {}, []),
    ],
)
def test_idle_cores_are_a_cause_only_if_they_are_many_lasting_and_otherwise_unexplained(records, fields, causes):
    assert [cause.text.rpartition("; ")[2] for cause in analyze_node(*records, **fields).causes] == causes


def test_the_hardware_names_gpus_by_their_model_if_that_is_known():
    gpu = GpuReport(
        index=0, name="Tesla T4", uuid="u", memory_bytes=None, memory_free_bytes=None, busy_percent=None, trouble=""
    )
    assert analyze_node(gpus=2).hardware == "4 cores, 2 GPUs"
    assert analyze_node(gpus=2, gpu_devices=(gpu, gpu)).hardware == "4 cores, 2 x T4"


def test_a_machine_is_compared_with_the_full_speed_of_working_machines_of_its_hardware():
    rows = [
        node_row("half", hardware="gpu", games_per_h=500),
        node_row("unfit", hardware="gpu", games_per_h=9000, unfit="full"),
        *(node_row(name, hardware="gpu") for name in ("new", "newer")),
        *(node_row(name, hardware="cpu", games_per_h=10) for name in "xy"),
    ]
    shares = {row.node_id: 1.0 for row in rows} | {"half": 0.5}
    assert expected_games_per_h(rows, shares, hindered=())["new"] == 1000
