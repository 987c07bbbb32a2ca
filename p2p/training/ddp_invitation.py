"""Carries the endpoint and the window of a run to its DDP helpers, over the nodes' authenticated connections.

Everything else happens between the job processes (ringrift_core/jobs/ddp).
"""

import asyncio

from pydantic import ValidationError

from managers.files.file_ref import BasePeerMessage
from managers.state.ports import LaunchError
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingHelperTask
from p2p.exchange.context import RESPONSE_BYTES_MAX, FileExchangeContext
from p2p.training.protocol import WeightsRef, fetch_weights, publish_weights_blob
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.address_parsing import is_in_network
from ringrift_core.errors import StorageError
from ringrift_core.jobs.ddp.group_messages import ENDPOINT_FILE, GroupEndpoint
from ringrift_core.storage import make_folder, write_atomic
from ringrift_core.training.run_files.run_folder import WINDOW_FILE

CALL_S = 20.0


class DdpInvitation(BasePeerMessage):
    """What a helper needs to join a run."""

    endpoint: GroupEndpoint
    window: WeightsRef  # the run's window.json


async def build_invitation(files: FileExchangeContext, run: Job, endpoint: GroupEndpoint) -> DdpInvitation:
    """Offer the window of a run on this node. Raises StorageError if it has none."""
    path = files.node.folder.run(run.id) / WINDOW_FILE
    if not await asyncio.to_thread(path.exists):
        raise StorageError(f"{run.id} has no training window")
    return DdpInvitation(endpoint=endpoint, window=await publish_weights_blob(files, path))


async def fetch_invitation(files: FileExchangeContext, job: Job, task: TrainingHelperTask) -> str:
    """Store the run's endpoint and window in the folder of a helper job, and return the run's node.

    Raises LaunchError unless the endpoint is that node's address in the trusted network.
    """
    node = files.node
    run = node.state.jobs.active.get(task.run)
    if run is None or run.node is None:
        raise LaunchError(f"{task.run} is no longer running")
    host = node.state.members[run.node]
    route = f"/cluster/runs/{run.id}/group"
    try:
        response = await files.calls.request(host.node, "GET", route, timeout_s=CALL_S, bytes_max=RESPONSE_BYTES_MAX)
        invitation = DdpInvitation.model_validate_json(response)
    except (CallError, ValidationError) as error:
        raise LaunchError(f"cannot join {run.id} on {host.node}: {error}") from error

    address = invitation.endpoint.address
    if address != host.trusted_address or not is_in_network(address, node.jobs.host.trusted_network):
        raise LaunchError(
            f"refusing to join {run.id} at {address!r}: that is not the address of {host.node} in "
            "training.trusted_network"
        )

    await asyncio.to_thread(make_folder, node.folder.run(job.id))
    content = invitation.endpoint.model_dump_json().encode()
    await asyncio.to_thread(write_atomic, node.folder.job(job.id) / ENDPOINT_FILE, content)
    await fetch_weights(files, invitation.window, job.game, host.node, node.folder.run(job.id) / WINDOW_FILE)
    return host.node
