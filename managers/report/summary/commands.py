"""Adds suggested commands to the statements of a summary.

A summary is read anywhere, so each command names its node and data folder. Without the folder, `rent --budget` would
start and fund a new cluster. The folder comes first, so that a partly copied command cannot do that either.
"""

import shlex
from typing import TypeVar

from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import SummaryStatement

UNKNOWN_FOLDER = "<its data folder>"  # a shell refuses this, unlike a placeholder in capitals
StatementT = TypeVar("StatementT", bound=SummaryStatement)


def suggest_command(inputs: SummaryInputs, statement: StatementT, purpose: str, arguments: str) -> StatementT:
    """Add a `ringrift` command whose `arguments` contain `{folder}`. `purpose` completes the words "To ..."."""
    status = inputs.status
    node = status.node_id
    if arguments.startswith("rent ") and inputs.ledger is not None:
        node = inputs.ledger.node
    folder = shlex.quote(status.data_dir) if node == status.node_id else UNKNOWN_FOLDER
    command = f"ringrift {arguments.format(folder=folder)}"
    return statement.model_copy(update={"command": command, "command_intro": f"To {purpose}, run on {node}:"})


def suggest_ending_rental(inputs: SummaryInputs, statement: StatementT) -> StatementT:
    """Add the command that destroys all rented machines."""
    return suggest_command(inputs, statement, "stop paying now", "rent --data-dir {folder} --end-all")
