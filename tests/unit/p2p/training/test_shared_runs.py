"""A run has a team from its report of its pace to its end, and admits only its own helpers."""

import pytest

from managers.state.ports import LaunchError
from p2p.training.shared_runs import CHECK_S
from ringrift_core.errors import StorageError
from ringrift_core.training.diloco_files import START_FILE
from ringrift_core.training.run_files.run_folder import WINDOW_FILE
from tests.support.builders.cluster_state import training
from tests.support.nodes.exchange_node import sha256, write_file
from tests.support.nodes.shared_runs import start_helper

PACE = {"event": "pace", "size": "nano", "alone_s": 600}
ENDPOINT = {"address": "192.0.2.1", "port": 5000}


def start_run(node, report):
    run = node.start_job(training())
    node.jobs.training_jobs.append(run)
    node.service = node.start_service(node.files.shared_runs)
    node.files.shared_runs.on_job_report(run, report)
    node.advance(CHECK_S)
    return run


def admit(node, run):
    return node.files.shared_runs.admit_ddp_helper("b", run.id)


def test_a_helper_is_admitted_once_the_state_knows_its_job_and_the_run_has_a_window(build_node):
    node = build_node("a", "b")
    run = start_run(node, PACE | ENDPOINT)
    with pytest.raises(LaunchError, match="b is not a helper"):
        node.run(admit(node, run))
    early = node.start(admit(node, run))
    start_helper(node, run, "b", engine="ddp")
    with pytest.raises(StorageError, match="no training window"):
        node.run(early)
    write_file(node.folder.run(run.id) / WINDOW_FILE, b"window")
    invitation = node.run(admit(node, run))
    assert (invitation.endpoint.port, invitation.window.sha256) == (5000, sha256(b"window"))


@pytest.mark.parametrize("ending", ["run ends", "second pace is refused"])
def test_a_team_ends_with_its_conditions_and_files(build_node, ending):
    node = build_node("a", "b", training={"machines": 2})
    run = start_run(node, PACE)
    with pytest.raises(LaunchError, match="not listening"):
        node.run(admit(node, run))
    node.files.shared_runs.on_job_report(run, {"event": "slow_group"})
    assert list(node.files.conditions)
    write_file(node.folder.rounds(run.id) / "nano" / START_FILE, b"weights")
    if ending == "run ends":
        node.jobs.training_jobs.clear()
    else:
        node.files.shared_runs.on_job_report(run, PACE | ENDPOINT | {"size": "small"})
    node.advance(2 * CHECK_S)
    assert not list(node.files.conditions)
    assert not list(node.folder.rounds(run.id).iterdir())
    node.service.cancel()
    node.advance(CHECK_S)
    node.files.shared_runs.on_job_report(run, PACE | ENDPOINT)
    with pytest.raises(LaunchError, match="not listening"):
        node.run(admit(node, run))
