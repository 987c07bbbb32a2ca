"""An adopted id is cleared by hand, and only where no cluster has begun."""

import asyncio
import time
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from p2p.cli.node import app
from p2p.membership.join.bootstrap import AdoptedClusterId
from p2p.membership.join.stored_membership import CLUSTER_ID_FACT, save_adopted_id
from p2p.membership.repair.leave_cluster import lock_adopted_id, lock_and_plan_leave
from p2p.membership.repair.stopped_node import write_node_facts
from ringrift_core.errors import RingriftError

ADOPTION = AdoptedClusterId(cluster_id="d" * 32, proposer="p")


def with_id(root: Path, **facts: str) -> NodeFolder:
    folder = NodeFolder(root)
    folder.node_state.parent.mkdir()

    async def keep() -> None:
        async with StateManager(folder.node_state, time.monotonic) as kept:
            await save_adopted_id(kept, ADOPTION)
            await kept.save_state(facts)

    asyncio.run(keep())
    return folder


def typed(root: Path, *options: str, text: str | None = None) -> Result:
    return CliRunner().invoke(app, ["voters", "forget-id", "--data-dir", str(root), *options], input=text)


def known(root: Path) -> AdoptedClusterId | None:
    with lock_adopted_id(root) as found:
        return None if found is None else found.adoption


@pytest.mark.parametrize("text", [None, "\n", "y\n"])
def test_an_adopted_id_is_kept_unless_a_person_confirms_it(tmp_path: Path, monkeypatch, text: str | None):
    monkeypatch.setattr("p2p.cli.node_commands.voters._has_terminal", lambda: True)
    with_id(tmp_path)
    done = typed(tmp_path, text=text)
    assert done.exit_code != 0
    assert f"type the first digits of the cluster id ({'d' * 8}) to continue" in done.output
    assert known(tmp_path) == ADOPTION


@pytest.mark.parametrize(
    ("options", "text", "terminal"), [(("--yes",), None, True), ((), "dddddddd\n", True), ((), None, False)]
)
def test_an_id_that_never_started_is_forgotten(tmp_path: Path, monkeypatch, options, text: str | None, terminal: bool):
    if terminal:
        monkeypatch.setattr("p2p.cli.node_commands.voters._has_terminal", lambda: True)
    with_id(tmp_path)
    done = typed(tmp_path, *options, text=text)
    assert (done.exit_code, "proposed by p" in done.output) == (0, True)
    assert known(tmp_path) is None
    assert "has not adopted a cluster" in typed(tmp_path).output


def test_where_there_is_a_log_or_was_one_it_stays(tmp_path: Path):
    folder = with_id(tmp_path)
    folder.log.mkdir()
    (folder.log / "1.log").touch()
    with pytest.raises(RingriftError, match="its id cannot be forgotten"):
        known(tmp_path)


def test_where_the_log_is_lost_it_stays(tmp_path: Path):
    with_id(tmp_path, **{CLUSTER_ID_FACT: "d" * 32})
    with pytest.raises(RingriftError, match="its id cannot be forgotten"):
        known(tmp_path)


def test_a_folder_without_a_node_is_told(tmp_path: Path):
    with pytest.raises(RingriftError, match="--data-dir"):
        known(tmp_path)


def test_leaving_warns_of_each_copy_of_the_state_that_is_set_aside(tmp_path):
    folder = NodeFolder(tmp_path)
    folder.node_state.parent.mkdir()
    write_node_facts(folder, {"session": 1})
    folder.group.mkdir(parents=True)
    (folder.log / "lock").touch()
    with lock_and_plan_leave(tmp_path) as plan:
        assert (plan.node, plan.cluster_id, plan.logs) == ("", "", ("a voter's log",))

    folder.state_copy.parent.mkdir()
    folder.state_copy.touch()
    (folder.log / "log-1").touch()
    with lock_and_plan_leave(tmp_path) as plan:
        _, warning, outcome = plan.summary_lines()
    assert "a voter's log and the log of a single-node cluster and a copy of the state" in warning
    assert "it will forget its cluster" in outcome
