"""What the start of a node changes in the cluster's settings, and which conflicts are reported."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.local_node import LocalObservations
from managers.machine.node_folder import NodeFolder
from managers.state.commands import (
    ChangeSettings,
    InitClusterId,
    Join,
)
from p2p.backup.restore import build_new_cluster_state
from p2p.node.settings_conflicts import SettingsConflictMonitor
from p2p.node.settings_sync import RETRY_S, SettingsSync
from ringrift_core.config.loading import load_settings
from ringrift_core.config.settings_patch import explicitly_set_values
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.lone_node import StubNode
from tests.support.nodes.scripted_parts import run_services
from tests.support.system.threadless_loop import threadless

STEPS = "training.steps"
RATING_GAMES = {"evaluation.rating_games": 16}  # needs schema 3


class Nodes(StateBuilder):
    """A cluster that `a` founds and leads."""

    def __init__(self, root):
        super().__init__()
        self.root, self.starts = root, 0

    def create(self, name, explicit, *, joined=True, may_write=True, profile="local", **more):
        self.starts += 1
        if joined:
            self.do(Join(node=name, session=self.starts, cores=1, raft_address=f"{name}:1"))
        folder = NodeFolder(self.root / name)
        folder.started_settings.parent.mkdir(parents=True, exist_ok=True)
        consensus = SimpleNamespace(on_applied=lambda _: None, on_snapshot=lambda _: None)
        local = StubNode(self, name, self.starts, folder=folder, consensus=consensus, is_leader=name == "a", **more)
        return local, SettingsSync(local, explicit, lambda: name == "a", may_write=may_write, profile=profile)

    def start(self, name, explicit, **more):
        _, sync = self.create(name, explicit, **more)
        asyncio.run(sync.push_local_settings())
        return sync

    def set(self, values):
        self.do(ChangeSettings(expected=self.state.settings.revision, values=values, by="admin", source="set"))

    @property
    def values(self):
        return self.state.settings.values


@pytest.fixture
def cluster(tmp_path):
    nodes = Nodes(tmp_path)
    nodes.start("a", {"seed": 2})
    return nodes


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        pytest.param([("a", {"seed": 3})], {"seed": 3}, id="changed flag"),
        pytest.param([("a", {})], {"seed": 2}, id="removed flag"),
        pytest.param([("admin", {"seed": 4}), ("a", {"seed": 2, STEPS: 9})], {"seed": 4, STEPS: 9}, id="other flag"),
        pytest.param([("admin", {"seed": 4}), ("a", {"seed": 3})], {"seed": 4}, id="flag changed after set"),
        pytest.param([("admin", {"seed": 2}), ("a", {})], {"seed": 2}, id="flag removed after set"),
        pytest.param([("b", {"seed": 7, STEPS: 9})] * 2, {"seed": 2}, id="joiner, restarted"),
        pytest.param([("b", {"seed": 7}), ("b", {})], {"seed": 2}, id="conflicting flag removed"),
        pytest.param([("b", {"seed": 2}), ("b", {})], {"seed": 2}, id="redundant flag removed"),
        pytest.param([("b", {"seed": 2}), ("b", {}), ("a", {})], {"seed": 2}, id="removed everywhere"),
        pytest.param(
            [("admin", {STEPS: 4}), ("a", {"seed": 3, STEPS: 9})], {"seed": 3, STEPS: 4}, id="new flag after set"
        ),
        pytest.param(
            [("b", {}), ("b", {"seed": 7}), ("a", {}), ("a", {"seed": 2})], {"seed": 7}, id="usual flag again"
        ),
        pytest.param([("b", {}), ("b", {"seed": 7}), ("a", {"seed": 2})], {"seed": 7}, id="changed at a follower"),
        pytest.param([("b", {}), ("b", {"training.precision": "fp32"})], {"seed": 2}, id="a worker's hardware"),
    ],
)
def test_a_start_applies_only_what_has_changed_on_its_node(cluster, steps, expected):
    for name, values in steps:
        cluster.set(values) if name == "admin" else cluster.start(name, values)
    assert cluster.values == expected


def test_a_start_names_what_it_keeps_and_what_it_may_not_overwrite(cluster):
    assert not list(cluster.start("a", {"seed": 2}).start_notes())
    cluster.set({STEPS: 4})
    kept, conflict = cluster.start("a", {STEPS: 9}).start_notes()
    assert "still apply: seed = 2" in kept
    assert "training.steps is 9 (cluster: 4)" in conflict


def test_an_admin_who_overrides_a_default_of_the_profile_causes_no_conflict(cluster):
    explicit = explicitly_set_values(load_settings(profile="demo", overrides={"seed": 3}).settings)
    cluster.start("a", explicit, profile="demo")
    cluster.set({STEPS: 4, "games": ("hex8_3p",), "seed": 5})
    assert cluster.start("a", explicit, profile="demo").ignored == {"seed": 3}


def test_a_node_that_may_not_write_only_reports(cluster):
    assert cluster.start("a", {"seed": 3}, may_write=False).ignored == {"seed": 3}
    assert cluster.values == {"seed": 2}


def test_a_node_waits_for_a_state_that_has_its_session(cluster):
    assert cluster.start("a", {"seed": 3}, joined=False).ignored is None
    assert cluster.values == {"seed": 2}


def test_a_node_from_another_cluster_is_a_joiner(cluster):
    cluster.start("b", {})
    cluster.do(InitClusterId(cluster_id="1" * 32))
    assert cluster.start("b", {"seed": 7}).ignored == {"seed": 7}


@pytest.mark.parametrize(("is_written", "expected"), [(True, 4), (False, 3)])
def test_a_crash_neither_loses_a_change_nor_repeats_it(cluster, is_written, expected):
    async def crash(body):
        if is_written:
            cluster.do(body)
        raise StorageError("no response")

    cluster.start("a", {"seed": 3}, write=crash)
    cluster.start("b", {})
    cluster.start("b", {"seed": 4})
    cluster.start("a", {"seed": 3})
    assert cluster.values == {"seed": expected}


def test_a_change_that_loses_a_race_is_proposed_again(cluster):
    async def overtaken(body):
        if STEPS not in cluster.values:
            cluster.set({STEPS: 9})
        return cluster.submit(body)

    sync = cluster.start("a", {"seed": 3}, write=overtaken)
    assert cluster.values == {"seed": 2, STEPS: 9}
    asyncio.run(sync.push_local_settings())
    assert cluster.values == {"seed": 3, STEPS: 9}


def test_a_flag_that_does_not_fit_the_other_values_is_reported(cluster, caplog):
    cluster.set({"selfplay.previous_share": 0.6})
    sync = cluster.start("a", {"seed": 2, "selfplay.heuristic_share": 0.6})
    assert sync.ignored == {"selfplay.heuristic_share": 0.6}
    assert "do not fit" in caplog.text
    assert [condition.reason for condition in sync.conditions()] == ["Rejected"]
    cluster.set({"selfplay.previous_share": 0.1, "selfplay.heuristic_share": 0.6})
    assert not list(sync.conditions())


def test_a_failing_write_is_a_condition_until_it_succeeds(cluster):
    errors = [StorageError("the disk is full")]

    async def write(body):
        if errors:
            raise errors.pop()
        return cluster.submit(body)

    sync = cluster.start("a", {"seed": 3}, write=write)
    assert [condition.detail for condition in sync.conditions()] == ["the disk is full"]
    asyncio.run(sync.push_local_settings())
    assert not list(sync.conditions())


def test_a_change_that_a_voter_refuses_is_reported(cluster, caplog):
    async def refuse(_body):
        return SimpleNamespace(accepted=False, reason="unknown setting")

    sync = cluster.start("a", {"seed": 3}, write=refuse)
    assert sync.ignored == {"seed": 3}
    assert [condition.detail for condition in sync.conditions()] == ["unknown setting"]
    assert "unknown setting" in caplog.text


def test_a_damaged_file_reverts_nothing_and_is_replaced(cluster, caplog):
    cluster.start("a", {"seed": 4})
    NodeFolder(cluster.root / "a").started_settings.write_text("{")
    sync = cluster.start("a", {"seed": 2})
    assert sync.ignored == {"seed": 2}
    assert "is damaged" in next(sync.conditions()).detail
    assert "is damaged" in caplog.text
    assert cluster.start("a", {"seed": 3}).ignored == {}


def test_a_restored_cluster_keeps_its_settings_and_takes_the_founders_flags(cluster):
    cluster.state, cluster.root = build_new_cluster_state(cluster.state, "2" * 32), cluster.root / "restored"
    cluster.start("a", {STEPS: 9})
    assert cluster.values == {"seed": 2, STEPS: 9}


def test_a_newer_value_that_the_cluster_already_has_is_not_reported(cluster):
    cluster.set(RATING_GAMES)
    assert not list(cluster.start("a", {"seed": 2, **RATING_GAMES}).start_notes())


def test_a_comparison_that_keeps_failing_is_logged_once(tmp_path, caplog):
    async def ask(*_, **__):
        return b"not settings"

    cluster = Nodes(tmp_path)
    cluster.create("b", {})
    local, sync = cluster.create("a", {}, settings=load_settings(environment={}).settings, status=LocalObservations())
    check = SettingsConflictMonitor(local, sync, SimpleNamespace(request=ask), iter(range(0, 10**6, 1000)).__next__)
    caplog.set_level("WARNING", "p2p.node.settings_conflicts")
    warnings = []
    for _ in range(6):
        asyncio.run(check.poll())
        warnings.append(caplog.text.count("cannot compare settings with b"))
    assert warnings == [0, 0, 0, 1, 1, 1]


@pytest.mark.parametrize("source", ["on_applied", "on_snapshot"])
@threadless
async def test_settings_are_pushed_as_soon_as_the_own_join_arrives(cluster, source):
    local, _ = cluster.create("a", {}, joined=False)
    listeners = []
    setattr(local.consensus, source, listeners.append)
    sync = SettingsSync(local, {"seed": 3}, lambda: False, may_write=True, profile="local")
    async with run_services(sync.service):
        await asyncio.sleep(RETRY_S / 2)
        cluster.join("a", session=local.session)
        listeners[0]()
        await asyncio.sleep(RETRY_S / 4)
    assert cluster.values == {"seed": 3}
    cluster.set({"seed": 4})
    await sync.push_local_settings()
    assert sync.ignored == {}  # a later change is not a conflict of this start


def test_a_change_that_was_never_written_is_applied_at_the_next_start(cluster):
    async def crash(_body):
        raise StorageError("no response")

    cluster.start("a", {"seed": 3}, write=crash)
    cluster.start("a", {"seed": 3})
    assert cluster.values == {"seed": 3}
