"""A node that is not as it should be: `python -m tests.e2e.programs.faulty_node` with its options.

ODD_RULES and ODD_PROTOCOL: it plays by other rules, speaks another protocol. ODD_PATIENCE_S: how long it waits for a
voter that is silent, and hears its successor before. ODD_JOB: a module that runs in the place of jobs. ODD_RAFT: one in
the place of the raft process. ODD_STATE: the first halt does not get into its state. The rest is the shipped node.
"""

import os
import sys

from managers.cluster import hardware_report_records, live_member_view
from managers.deciders import raft_voter_selection
from managers.jobs.local.launcher import LocalLauncher
from managers.state import replicated_state_machine
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, HaltAll
from p2p.cli.node import main
from p2p.consensus.process import raft_child_handle


def miss_a_halt() -> None:
    """Apply every command but the first halt."""
    apply, missed = replicated_state_machine.apply_command, list[CommandEnvelope]()

    def missing(state: ClusterState, command: CommandEnvelope) -> tuple[ClusterState, CommandResult]:
        after, result = apply(state, command)
        if isinstance(command.body, HaltAll) and not missed:
            missed.append(command)
            after = after.model_copy(update={"halt": None})
        return after, result

    setattr(replicated_state_machine, "apply_command", missing)  # noqa: B010 - mypy refuses to assign to a function


if __name__ == "__main__":
    changes = {
        "rules": os.environ.get("ODD_RULES"),
        "protocol": int(os.environ.get("ODD_PROTOCOL", hardware_report_records.PROTOCOL)),
    }
    odd = hardware_report_records.OWN_VERSIONS.model_copy(
        update={name: value for name, value in changes.items() if value is not None}
    )
    true = hardware_report_records.OWN_VERSIONS
    for module in list(sys.modules.values()):  # all that import it tell the same
        if getattr(module, "OWN_VERSIONS", None) is true:
            setattr(module, "OWN_VERSIONS", odd)  # noqa: B010 - mypy knows no such attribute
    if patience := os.environ.get("ODD_PATIENCE_S"):
        setattr(raft_voter_selection, "REPLACE_AFTER_S", float(patience))  # noqa: B010 - mypy refuses to assign to a Final
        setattr(raft_voter_selection, "STABLE_S", float(patience))  # noqa: B010
        setattr(live_member_view, "VOTER_SILENCE_MAX_S", float(patience))  # noqa: B010
    if job := os.environ.get("ODD_JOB"):
        defaults = LocalLauncher.__init__.__kwdefaults__ or {}
        command = (sys.executable, "-m", job)
        setattr(LocalLauncher.__init__, "__kwdefaults__", {**defaults, "command": command})  # noqa: B010
    if raft := os.environ.get("ODD_RAFT"):
        setattr(raft_child_handle, "COMMAND", (sys.executable, "-m", raft))  # noqa: B010
    if os.environ.get("ODD_STATE"):
        miss_a_halt()
    main()
