"""Adds suggested commands to the statements of a summary.

A summary is read anywhere, so each command names its node and data folder. Without the folder, `rent --budget` would
start and fund a new cluster. The folder comes first, so that a partly copied command cannot do that either.
"""

import shlex
from pathlib import PurePath

from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import SummaryStatement

UNKNOWN_FOLDER = "<its data folder>"  # a shell refuses this, unlike a placeholder in capitals


def suggest_command[StatementT: SummaryStatement](
    inputs: SummaryInputs, statement: StatementT, purpose: str, arguments: str
) -> StatementT:
    """Add a `ringrift` command whose `arguments` contain `{folder}`. `purpose` completes the words "To ..."."""
    status = inputs.status
    node = status.node_id
    if arguments.startswith("rent ") and inputs.ledger is not None:
        node = inputs.ledger.node
    is_folder_known = node == status.node_id and (not inputs.is_backup or arguments.startswith("serve "))
    folder = shlex.quote(status.data_dir) if is_folder_known else UNKNOWN_FOLDER
    command = f"ringrift {arguments.format(folder=folder)}"
    return statement.model_copy(update={"command": command, "command_intro": f"To {purpose}, run on {node}:"})


def suggest_restart[StatementT: SummaryStatement](
    inputs: SummaryInputs, statement: StatementT, purpose: str, options: str = ""
) -> StatementT:
    """Add the command that starts a stopped node, or all nodes of its local cluster, with further `options`."""
    if not inputs.local_nodes:
        return suggest_command(inputs, statement, purpose, "loop --data-dir {folder}" + options)
    folder = shlex.quote(str(PurePath(inputs.status.data_dir).parent))
    command = f"ringrift up --data-dir {folder} --nodes {inputs.local_nodes}{options}"
    return statement.model_copy(update={"command": command, "command_intro": f"To {purpose}, run:"})


def suggest_ending_rental[StatementT: SummaryStatement](inputs: SummaryInputs, statement: StatementT) -> StatementT:
    """Add the command that destroys all rented machines."""
    return suggest_command(inputs, statement, "stop paying now", "rent --data-dir {folder} --end-all")
